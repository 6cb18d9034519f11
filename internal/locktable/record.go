package locktable

import (
	"encoding/binary"
	"time"

	"github.com/lockd/lockd/session"
)

// recordVersion is the original format version. The first byte of every record is its version.
const recordVersion = 1

func (h *holdings) state() *rowState { return &h.row }
func (h *holdings) exists() bool     { return !h.removed }

func (h *holdings) appendKey(b []byte) []byte {
	return appendKey64(b, keySession, h.session.Ref().Index)
}

// sessionWithAccount is the version of a session record that consists of the account name followed
// by a complete record of the original format.
const sessionWithAccount = 2

// sessionWithLiveness is the version of an expired session's record that consists of its liveness
// followed by a complete record of one of the other versions.
const sessionWithLiveness = 3

func (h *holdings) appendValue(b []byte) []byte {
	if h.liveness != 0 {
		b = append(b, sessionWithLiveness, byte(h.liveness))
	}
	if h.account != nil {
		b = session.AppendBytes(append(b, sessionWithAccount), h.account.Name)
	}
	return h.session.AppendRecord(b)
}

func (h *hold) state() *rowState          { return &h.row }
func (h *hold) exists() bool              { return !h.removed }
func (h *hold) appendKey(b []byte) []byte { return appendKey64(b, keyHold, h.token) }

// Later versions of the hold record. Each one extends the previous version.
const (
	holdWithAcquirer = 2 // adds the acquiring session if the hold has a holdExtra
	holdWithDetails  = 3 // adds the slot number and the fields of cluster version 3
	holdWithAccount  = 4 // adds the account of a lease
	holdWithMinHold  = 5 // adds the minimum hold time, and allows an empty account
	holdWithOperator = 6 // adds the account of the operator who is breaking the hold
)

// holdAsKey is the version of a key's record. It is followed by a complete record of one of the
// other versions.
const holdAsKey = 7

// holdWithRevision is like holdAsKey, but the complete record is preceded by a keyRevision.
const holdWithRevision = 8

// holdWithWorkEnd is the version of a retained hold's record that consists of a WorkEnd followed by
// a complete record of one of the other versions.
const holdWithWorkEnd = 9

// holdWithRetry is the version of the record of a hold with retryFailed. It is followed by a
// complete record of a version with a minimum hold time.
const holdWithRetry = 10

// holdWithLimit is the version of a hold record that consists of the hold's own limit followed by
// a complete record of one of the other versions.
const holdWithLimit = 11

// holdWithClaim is the version of a run's record. It consists of the claim followed by a complete
// record of one of the other versions.
const holdWithClaim = 12

// These versions of a hold record consist of a member or an itemGrant, followed by a complete record
// of one of the other versions.
const (
	holdAsMember = 13
	holdAsItem   = 14
)

func (h *hold) appendValue(b []byte) []byte {
	x := h.extras()
	version := byte(recordVersion)
	if x.acquirer != 0 {
		version = holdWithAcquirer
	}
	s := h.details()
	if h.slot != 0 || !s.isZero() {
		version = holdWithDetails
	}
	if x.account != nil {
		version = holdWithAccount
	}
	if s.hasMinHold() {
		version = holdWithMinHold
	}
	if s.breakMark != nil && s.breakMark.Account != "" {
		version = holdWithOperator
	}
	b = s.appendPoolDetails(b)
	if s.claim != nil {
		b = s.claim.appendTo(append(b, holdWithClaim))
	}
	if s.limit != 0 {
		b = binary.AppendUvarint(append(b, holdWithLimit), uint64(s.limit))
	}
	if s.workEnd != nil {
		b = s.workEnd.appendTo(append(b, holdWithWorkEnd))
	}
	if s.retryFailed {
		b = append(b, holdWithRetry)
	}
	if r := x.revision; r != nil {
		b = session.AppendDuration(binary.AppendUvarint(append(b, holdWithRevision), r.id), r.minExpiry)
		b = session.AppendDuration(b, r.acquiredAt)
	} else if x.isKey {
		b = append(b, holdAsKey)
	}
	b = append(b, version, byte(h.mode))
	b = binary.AppendUvarint(b, h.index)
	b = binary.AppendUvarint(b, sessionIndex(h.session))
	b = binary.AppendUvarint(b, h.owner)
	b = session.AppendDuration(b, h.since)
	b = binary.AppendUvarint(b, uint64(h.levels))
	b = binary.AppendUvarint(b, uint64(1+len(x.otherLocks)))
	for l := range h.locks {
		b = session.AppendBytes(b, l.name)
	}
	b = session.AppendBool(b, h.extra != nil)
	if h.extra != nil {
		b = x.appendTo(b, version)
	}
	if version >= holdWithDetails {
		b = s.appendTo(binary.AppendUvarint(b, uint64(h.slot)))
	}
	if version >= holdWithAccount {
		name := ""
		if x.account != nil {
			name = x.account.Name
		}
		b = session.AppendBytes(b, name)
	}
	if version >= holdWithMinHold {
		b = append(session.AppendDuration(b, s.minHoldEnd), byte(s.retainedReason))
	}
	if version >= holdWithOperator {
		b = session.AppendBytes(b, s.breakMark.Account)
	}
	return b
}

func (x *holdExtra) appendTo(b []byte, version byte) []byte {
	b = session.AppendDuration(b, x.delay)
	b = append(b, x.leaseID[:]...)
	b = session.AppendDuration(b, x.ttl)
	b = session.AppendDuration(b, x.expiresAt)
	b = binary.AppendUvarint(b, x.takenFrom)
	b = append(b, byte(x.endReason))
	b = session.AppendBytes(b, x.value)
	b = session.AppendBytes(b, x.metadata)
	if version >= holdWithAcquirer {
		b = binary.AppendUvarint(b, x.acquirer)
	}
	return b
}

func (d *holdDetails) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(d.count))
	b = binary.AppendUvarint(b, uint64(len(d.slots)))
	for _, n := range d.slots {
		b = binary.AppendUvarint(b, uint64(n))
	}
	b = binary.AppendUvarint(b, d.parent)
	b = binary.AppendUvarint(binary.AppendUvarint(b, d.successor), d.successorSeq)
	b = session.AppendBool(b, d.breakMark != nil)
	if d.breakMark != nil {
		b = session.AppendBytes(session.AppendBytes(b, d.breakMark.By), d.breakMark.Reason)
		b = session.AppendDuration(session.AppendDuration(b, d.breakMark.Grace), d.breakMark.At)
	}
	return b
}

func sessionIndex(c *clientSession) uint64 {
	if c == nil {
		return 0
	}
	return c.Ref().Index
}

func (w *waiter) state() *rowState { return &w.row }
func (w *waiter) exists() bool     { return !w.removed }

func (w *waiter) appendKey(b []byte) []byte {
	return binary.BigEndian.AppendUint64(appendKey64(b, keyWait, w.session.Ref().Index), w.seq)
}

// waiterWithOptions is the version of a waiter record that adds the priority, count and parent of
// cluster version 3.
const waiterWithOptions = 2

// waiterWithMinHold is the version that adds the minimum hold time to a waiterWithOptions record.
const waiterWithMinHold = 3

// waiterWithRetry is the version of a standby's record. It has the fields of waiterWithMinHold.
const waiterWithRetry = 4

// waiterWithLimit is the version of a waiter record that consists of the waiter's own limit
// followed by a complete record of one of the other versions.
const waiterWithLimit = 5

// waiterWithClaim is the version of a queued run's record. It consists of the claim and the time of
// the next recheck, followed by a complete record of one of the other versions.
const waiterWithClaim = 6

// waiterWithMember is the version of the record of a member's queued request. It consists of the
// token of the membership and movesOnly, followed by a complete record of one of the other versions.
const waiterWithMember = 7

// hasOptions reports whether the record of the waiter needs the fields of waiterWithOptions.
func (w *waiter) hasOptions() bool {
	return w.outcome.Code == 0 &&
		(priorityOf(w.pos) > 0 || w.count > 0 || w.extras().parent != 0 || w.extras().minHold != 0)
}

func (w *waiter) appendValue(b []byte) []byte {
	x, hasOptions := w.extras(), w.hasOptions()
	if x.member != 0 && w.outcome.Code == 0 {
		b = session.AppendBool(binary.AppendUvarint(append(b, waiterWithMember), x.member), x.movesOnly)
	}
	if x.claim != nil && w.outcome.Code == 0 {
		b = session.AppendDuration(x.claim.appendTo(append(b, waiterWithClaim)), x.recheckAt)
	}
	if x.limit != 0 && w.outcome.Code == 0 {
		b = binary.AppendUvarint(append(b, waiterWithLimit), uint64(x.limit))
	}
	switch {
	case hasOptions && x.retryFailed:
		b = append(b, waiterWithRetry)
	case hasOptions && x.minHold != 0:
		b = append(b, waiterWithMinHold)
	case hasOptions:
		b = append(b, waiterWithOptions)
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
	b = session.AppendDuration(b, w.timeoutAt)
	b = session.AppendDuration(b, w.delay)
	b = append(b, x.leaseID[:]...)
	b = session.AppendDuration(b, x.ttl)
	b = session.AppendBytes(b, w.value)
	b = session.AppendBytes(b, w.metadata)
	b = binary.AppendUvarint(b, uint64(len(w.locks)))
	for _, l := range w.locks {
		b = session.AppendBytes(b, l.name)
	}
	if hasOptions {
		b = binary.AppendUvarint(append(b, priorityOf(w.pos)), uint64(w.count))
		b = binary.AppendUvarint(b, x.parent)
	}
	if x.minHold != 0 {
		b = session.AppendDuration(b, x.minHold)
	}
	return b
}

func (s *expandedState) state() *rowState { return &s.row }
func (s *expandedState) exists() bool     { return !s.lock.removed }

func (s *expandedState) appendKey(b []byte) []byte { return append(append(b, keyLock), s.lock.name...) }

// Later versions of the expandedState record. All of them add scanFrom. The versions lockWithFixed
// and lockWithFixedUntilIdle also mean that lock.fixed or lock.fixedUntilIdle is set.
const (
	lockWithScanFrom       = 2
	lockWithFixed          = 3
	lockWithFixedUntilIdle = 4
)

// lockWithSkipped is the version of an expandedState record that consists of skipBefore followed by
// a complete record of one of the other versions.
const lockWithSkipped = 5

func (s *expandedState) appendValue(b []byte) []byte {
	if s.skipBefore != 0 {
		b = binary.AppendUvarint(append(b, lockWithSkipped), s.skipBefore)
	}
	scanFrom := position(0)
	if s.deferredKey != 0 {
		scanFrom = encodePosition(s.scanFrom)
	}
	switch {
	case s.lock.fixed:
		b = binary.AppendUvarint(append(b, lockWithFixed), scanFrom)
	case s.lock.fixedUntilIdle:
		b = binary.AppendUvarint(append(b, lockWithFixedUntilIdle), scanFrom)
	case scanFrom != 0:
		b = binary.AppendUvarint(append(b, lockWithScanFrom), scanFrom)
	default:
		b = append(b, recordVersion)
	}
	b = binary.AppendUvarint(b, uint64(s.lock.limit))
	b = binary.AppendUvarint(b, s.floor)
	b = binary.AppendUvarint(b, s.newestToken)
	b = s.lastEnd.appendTo(b)
	return binary.AppendUvarint(b, s.deferredKey)
}

func (t *tombstone) state() *rowState          { return &t.row }
func (t *tombstone) exists() bool              { return !t.removed }
func (t *tombstone) appendKey(b []byte) []byte { return append(append(b, keyTombstone), t.name...) }

func (t *tombstone) appendValue(b []byte) []byte {
	b = t.lastEnd.appendTo(append(b, recordVersion))
	return binary.AppendUvarint(b, t.key)
}

// appendOutcome appends the part of a reply that is stored for retries, at most session.MaxResult
// bytes. Queue lengths are not stored, because they are read from the current state.
func appendOutcome(b []byte, r *Reply) []byte {
	b = appendEnd(append(b, byte(r.Code)), r.Previous.How, &r.PreviousResult)
	b = binary.AppendUvarint(b, r.Index)
	b = binary.AppendUvarint(b, r.Token)
	b = binary.AppendUvarint(b, r.Floor)
	b = session.AppendDuration(b, r.Deadline)
	return binary.AppendUvarint(b, r.Previous.Token)
}

func readOutcome(c *session.Cursor) (r Reply) {
	r.Code = Code(c.Byte())
	r.Previous.How, r.PreviousResult = readEnd(c)
	r.Index = c.Uint64()
	r.Token = c.Uint64()
	r.Floor = c.Uint64()
	r.Deadline, r.Previous.Token = c.Duration(), c.Uint64()
	return r
}

// encodeResult returns the stored form of a reply, including the request's fingerprint if that is
// nonzero.
func encodeResult(r *Reply, fingerprint uint32) session.Result {
	var b [session.MaxResult]byte
	data := appendOutcome(b[:0], r)
	if fingerprint != 0 {
		data = binary.BigEndian.AppendUint32(data, fingerprint)
	}
	return session.NewResult(data)
}

func decodeResult(stored session.Result) (r Reply, fingerprint uint32) {
	c := session.NewCursor(stored.Bytes())
	r = readOutcome(&c)
	var b [4]byte
	c.Fixed(b[:])
	if c.Failed() {
		return r, 0
	}
	return r, binary.BigEndian.Uint32(b[:])
}

// addSaturating returns start+length, or Forever if the sum would exceed it.
func addSaturating(start, length time.Duration) time.Duration {
	if length >= Forever-start {
		return Forever
	}
	return start + length
}
