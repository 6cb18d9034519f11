package locktable

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// RevocationRetention is how long, in cluster time, a [Revocation] is kept while its session is
// live.
//
// A node sends a session's revocations before it confirms a keepalive. One TTL after a revocation
// is committed, the client has therefore either received the revocation or lost its session.
//
// The retention period is much longer than the maximum TTL because it starts when the entry is
// proposed. The entry can be committed considerably later, and nodes keep confirming keepalives
// until then.
const RevocationRetention = 3 * session.MaxTTL

// revocationsPerEntry is the maximum number of expired revocations that one entry removes. An entry
// adds at most one.
const revocationsPerEntry = 8

// Revocation records that an operator's [Break] ended a hold of a session that is still alive.
type Revocation struct {
	Session session.Ref
	Name    string // first name of the hold
	Token   uint64
	Index   uint64        // index of the entry that ended the hold
	At      time.Duration // cluster time of that entry

	By, Account, Reason string // see BreakMark
}

// revocationWithOperator is the version of a revocation record that adds By, Account and Reason.
const revocationWithOperator = 2

// isExpired reports whether [RevocationRetention] has passed at the given cluster time.
func (r Revocation) isExpired(clock time.Duration) bool { return clock-r.At >= RevocationRetention }

// revocation is the stored form of a Revocation.
type revocation struct {
	Revocation
	removed bool
	row     rowState
}

// Revocations iterates over the unexpired revocations of a live session, oldest first. They are
// recorded from cluster version 5 on.
func (t *Table) Revocations(id session.ID) iter.Seq[Revocation] {
	return func(yield func(Revocation) bool) {
		c := t.sessions.FindByID(id)
		if c == nil {
			return
		}
		for _, r := range c.Held.revocations {
			if !r.isExpired(t.clock) && !yield(r.Revocation) {
				return
			}
		}
	}
}

// recordRevocation records that the current entry ends a session hold.
func (t *Table) recordRevocation(h *hold, mark *BreakMark) {
	if !t.recordsRevocations() {
		return
	}
	r := &revocation{
		Session: h.session.Ref(), Name: h.lock.name, Token: h.token, Index: t.entry.index, At: t.clock,
		By: mark.By, Account: mark.Account, Reason: mark.Reason,
	}
	t.sessions.addRevocation(h.session, r)
	t.touch(r)
}

// pruneRevocations removes expired revocations. They are not in the deadline heap, so they do not
// cause ticks in an idle cluster.
func (t *Table) pruneRevocations() {
	for range revocationsPerEntry {
		r := t.sessions.revocations.first()
		if r == nil || !r.isExpired(t.clock) {
			return
		}
		t.dropOldestRevocation(t.sessions.At(r.Session.Index))
	}
}

func (t *Table) dropOldestRevocation(c *clientSession) {
	r := t.sessions.removeOldestRevocation(c)
	r.removed = true
	t.touch(r)
}

func (r *revocation) state() *rowState { return &r.row }
func (r *revocation) exists() bool     { return !r.removed }

func (r *revocation) appendKey(b []byte) []byte { return appendKey64(b, keyRevocation, r.Index) }

func (r *revocation) appendValue(b []byte) []byte {
	version := byte(recordVersion)
	if r.operatorSize() > 0 {
		version = revocationWithOperator
	}
	b = binary.AppendUvarint(append(b, version), r.Session.Index)
	b = binary.AppendUvarint(b, r.Token)
	b = session.AppendBytes(session.AppendDuration(b, r.At), r.Name)
	if version == revocationWithOperator {
		b = session.AppendBytes(session.AppendBytes(session.AppendBytes(b, r.By), r.Account), r.Reason)
	}
	return b
}

func (r *revocation) operatorSize() int { return len(r.By) + len(r.Account) + len(r.Reason) }

func (r *revocation) size() (encoded, memory int) {
	encoded = 56 + len(r.Name) + r.operatorSize()
	if r.removed {
		return encoded, 0
	}
	return encoded, revocationMemory + len(r.Name) + r.operatorSize()
}

func (l *Loader) readRevocation(key []byte, c session.Cursor) (row, error) {
	r := &revocation{}
	if err := parseKey(key, &r.Index); err != nil {
		return nil, err
	}
	v := c.Byte()
	if v < recordVersion || v > revocationWithOperator {
		return nil, fmt.Errorf("unknown record version %d", v)
	}
	r.Session.Index = c.Uint64()
	r.Token = c.Uint64()
	r.At = c.Duration()
	r.Name = string(c.Bytes(MaxNameLen))
	if v == revocationWithOperator {
		r.By, r.Account = string(c.Bytes(MaxOperatorLen)), string(c.Bytes(maxAccountLen))
		r.Reason = string(c.Bytes(MaxReasonLen))
		if r.operatorSize() == 0 {
			return nil, session.ErrRange
		}
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	l.revocations = append(l.revocations, r)
	return r, nil
}

// attachRevocations attaches the loaded revocations to their sessions.
func (l *Loader) attachRevocations() error {
	slices.SortFunc(l.revocations, func(a, b *revocation) int { return cmp.Compare(a.Index, b.Index) })
	var previousIndex uint64
	for _, r := range l.revocations {
		c := l.table.sessions.At(r.Session.Index)
		switch {
		case c == nil:
			return fmt.Errorf("%w: revocation %d: %w", ErrCorrupt, r.Index, errNoSession)
		case r.Index <= previousIndex || r.Index > l.table.entry.index:
			return fmt.Errorf("%w: revocation %d: %w", ErrCorrupt, r.Index, session.ErrRange)
		}
		previousIndex, r.Session = r.Index, c.Ref()
		l.table.sessions.addRevocation(c, r)
	}
	return nil
}
