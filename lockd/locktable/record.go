package locktable

import (
	"encoding/binary"
	"time"

	"github.com/lockd/lockd/session"
)

// recordVersion is the first byte of every record.
const recordVersion = 1

func (h *holdings) state() *rowState { return &h.row }
func (h *holdings) exists() bool     { return !h.gone }

func (h *holdings) appendKey(b []byte) []byte {
	return appendKey64(b, keySession, h.client.Life().Index)
}

// sessionOwned is the version of a session's record that begins with the name of its account. Then comes the record as it would be without.
const sessionOwned = 2

func (h *holdings) appendValue(b []byte) []byte {
	if h.account != nil {
		b = session.AppendBytes(append(b, sessionOwned), h.account.Name)
	}
	return h.client.AppendRecord(b)
}

func (h *hold) state() *rowState          { return &h.row }
func (h *hold) exists() bool              { return !h.gone }
func (h *hold) appendKey(b []byte) []byte { return appendKey64(b, keyHold, h.token) }

// Versions of a hold's record after the first. The second one ends with the session that it counts for, if it has an extra. The third one has that
// always, and then what came with cluster version 3. The fourth one has all that, and ends with the account of a lease.
const (
	holdCounted = 2
	holdSteered = 3
	holdOwned   = 4
	holdMinimum = 5 // like holdOwned, but the account may be empty and the minimum follows it
)

func (h *hold) appendValue(b []byte) []byte {
	x := h.more()
	version := byte(recordVersion)
	if x.acquirer != 0 {
		version = holdCounted
	}
	s := h.steered()
	if h.slot != 0 || !s.isZero() {
		version = holdSteered
	}
	if x.account != nil {
		version = holdOwned
	}
	if s.hasMinimum() {
		version = holdMinimum
	}
	b = append(b, version, byte(h.mode))
	b = binary.AppendUvarint(b, h.index)
	b = binary.AppendUvarint(b, sessionIndex(h.client))
	b = binary.AppendUvarint(b, h.owner)
	b = session.AppendDuration(b, h.since)
	b = binary.AppendUvarint(b, uint64(h.levels))
	b = binary.AppendUvarint(b, uint64(1+len(x.rest)))
	for l := range h.locks {
		b = session.AppendBytes(b, l.name)
	}
	b = session.AppendBool(b, h.extra != nil)
	if h.extra != nil {
		b = x.appendTo(b, version)
	}
	if version >= holdSteered {
		b = s.appendTo(binary.AppendUvarint(b, uint64(h.slot)))
	}
	if version >= holdOwned {
		name := ""
		if x.account != nil {
			name = x.account.Name
		}
		b = session.AppendBytes(b, name)
	}
	if version == holdMinimum {
		b = append(session.AppendDuration(b, s.minUntil), byte(s.retainedAs))
	}
	return b
}

func (x *extra) appendTo(b []byte, version byte) []byte {
	b = session.AppendDuration(b, x.delay)
	b = append(b, x.lease[:]...)
	b = session.AppendDuration(b, x.ttl)
	b = session.AppendDuration(b, x.until)
	b = binary.AppendUvarint(b, x.takenFrom)
	b = append(b, byte(x.nobody))
	b = session.AppendBytes(b, x.value)
	b = session.AppendBytes(b, x.metadata)
	if version >= holdCounted {
		b = binary.AppendUvarint(b, x.acquirer)
	}
	return b
}

func (s *steering) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(s.count))
	b = binary.AppendUvarint(b, uint64(len(s.slots)))
	for _, n := range s.slots {
		b = binary.AppendUvarint(b, uint64(n))
	}
	b = binary.AppendUvarint(b, s.parent)
	b = binary.AppendUvarint(binary.AppendUvarint(b, s.successor), s.waiter)
	b = session.AppendBool(b, s.broken != nil)
	if s.broken != nil {
		b = session.AppendBytes(session.AppendBytes(b, s.broken.By), s.broken.Reason)
		b = session.AppendDuration(session.AppendDuration(b, s.broken.Grace), s.broken.At)
	}
	return b
}

func sessionIndex(c *client) uint64 {
	if c == nil {
		return 0
	}
	return c.Life().Index
}

func (w *wait) state() *rowState { return &w.row }
func (w *wait) exists() bool     { return !w.gone }

func (w *wait) appendKey(b []byte) []byte {
	return binary.BigEndian.AppendUint64(appendKey64(b, keyWait, w.client.Life().Index), w.seq)
}

// waitSteered is the version of a wait's record that ends with what came with cluster version 3.
const waitSteered = 2

// waitMinimum is the version that appends the minimum hold time to a waitSteered record.
const waitMinimum = 3

// steered reports whether the record of the wait needs the fields of waitSteered.
func (w *wait) steered() bool {
	return w.outcome.Code == 0 && (priorityOf(w.place) > 0 || w.count > 0 || w.more().parent != 0 || w.more().minHold != 0)
}

func (w *wait) appendValue(b []byte) []byte {
	x, steered := w.more(), w.steered()
	switch {
	case steered && x.minHold != 0:
		b = append(b, waitMinimum)
	case steered:
		b = append(b, waitSteered)
	default:
		b = append(b, recordVersion)
	}
	b = binary.AppendUvarint(b, w.index())
	b = session.AppendBool(b, w.outcome.Code != 0)
	if w.outcome.Code != 0 {
		return appendOutcome(b, &w.outcome)
	}
	b = append(b, byte(w.mode))
	b = binary.AppendUvarint(b, w.owner)
	b = session.AppendDuration(b, w.since)
	b = session.AppendDuration(b, w.until)
	b = session.AppendDuration(b, w.delay)
	b = append(b, x.lease[:]...)
	b = session.AppendDuration(b, x.ttl)
	b = session.AppendBytes(b, w.value)
	b = session.AppendBytes(b, w.meta)
	b = binary.AppendUvarint(b, uint64(len(w.locks)))
	for _, l := range w.locks {
		b = session.AppendBytes(b, l.name)
	}
	if steered {
		b = binary.AppendUvarint(append(b, priorityOf(w.place)), uint64(w.count))
		b = binary.AppendUvarint(b, x.parent)
	}
	if x.minHold != 0 {
		b = session.AppendDuration(b, x.minHold)
	}
	return b
}

func (s *sharedState) state() *rowState { return &s.row }
func (s *sharedState) exists() bool     { return !s.lock.gone }

func (s *sharedState) appendKey(b []byte) []byte { return append(append(b, keyLock), s.lock.name...) }

// Versions of a shared state's record after the first: the second one tells from where on its waiters are to be looked at, the others also
// that the number of slots was set, for good or until nobody uses the lock.
const (
	sharedLeft   = 2
	sharedFixed  = 3
	sharedLapses = 4
)

func (s *sharedState) appendValue(b []byte) []byte {
	shut := place(0)
	if s.left != 0 {
		shut = savedPlace(s.shut)
	}
	switch {
	case s.lock.fixed:
		b = binary.AppendUvarint(append(b, sharedFixed), shut)
	case s.lock.lapses:
		b = binary.AppendUvarint(append(b, sharedLapses), shut)
	case shut != 0:
		b = binary.AppendUvarint(append(b, sharedLeft), shut)
	default:
		b = append(b, recordVersion)
	}
	b = binary.AppendUvarint(b, uint64(s.lock.limit))
	b = binary.AppendUvarint(b, s.floor)
	b = binary.AppendUvarint(b, s.newest)
	b = append(b, byte(s.last.How))
	b = binary.AppendUvarint(b, s.last.Token)
	return binary.AppendUvarint(b, s.left)
}

func (t *tombstone) state() *rowState          { return &t.row }
func (t *tombstone) exists() bool              { return !t.gone }
func (t *tombstone) appendKey(b []byte) []byte { return append(append(b, keyMemory), t.name...) }

func (t *tombstone) appendValue(b []byte) []byte {
	b = append(b, recordVersion, byte(t.ending.How))
	b = binary.AppendUvarint(b, t.ending.Token)
	return binary.AppendUvarint(b, t.key)
}

// appendOutcome writes what a repeat of the request is answered: at most session.ResultMax bytes. How many wait is read from the
// state when it is asked for.
func appendOutcome(b []byte, r *Reply) []byte {
	b = append(b, byte(r.Code), byte(r.Previous.How))
	b = binary.AppendUvarint(b, r.Index)
	b = binary.AppendUvarint(b, r.Token)
	b = binary.AppendUvarint(b, r.Floor)
	b = session.AppendDuration(b, r.Deadline)
	return binary.AppendUvarint(b, r.Previous.Token)
}

func readOutcome(c *session.Cursor) (r Reply) {
	r.Code, r.Previous.How = Code(c.Byte()), How(c.Byte())
	r.Index, r.Token, r.Floor = c.Uint64(), c.Uint64(), c.Uint64()
	r.Deadline, r.Previous.Token = c.Duration(), c.Uint64()
	return r
}

// storeReply returns the answer to a request as it is kept, with the mark of that request, if it has one.
func storeReply(r *Reply, mark uint32) session.Result {
	var b [session.ResultMax]byte
	all := appendOutcome(b[:0], r)
	if mark != 0 {
		all = binary.BigEndian.AppendUint32(all, mark)
	}
	return session.NewResult(all)
}

func loadReply(stored session.Result) (r Reply, mark uint32) {
	c := session.NewCursor(stored.Bytes())
	r = readOutcome(&c)
	var b [4]byte
	if c.Fixed(b[:]); c.Failed() {
		return r, 0
	}
	return r, binary.BigEndian.Uint32(b[:])
}

// addUntil returns when a time that begins at from is over, Forever if that is beyond all time.
func addUntil(from, length time.Duration) time.Duration {
	if length >= Forever-from {
		return Forever
	}
	return from + length
}
