package locktable

import (
	"iter"
	"strings"
	"time"

	"github.com/lockd/lockd/session"
)

// A ScannedLock refers to a lock during [Table.Scan]. Its methods do not allocate, which makes it
// suitable for examining many locks. It must not be used after the table has changed.
type ScannedLock struct {
	table *Table
	lock  *lock
}

// ActiveHold describes a valid hold of a [ScannedLock]. The fields have the same meaning as in
// [Holder].
type ActiveHold struct {
	Token    uint64
	Session  session.Ref
	Since    time.Duration
	Until    time.Duration
	TTL      time.Duration
	Retained EndReason
	WorkEnd  *WorkEnd
	Metadata []byte
	Account  string
	Breaking bool // a break is pending
	IsKey    bool // see Holder.IsKey
}

// Scan iterates in order of name over the locks whose names start with prefix and are not less than
// from. It does not examine other locks.
func (t *Table) Scan(prefix, from string) iter.Seq[ScannedLock] {
	return func(yield func(ScannedLock) bool) {
		for l := range t.locks.catalog.allFrom(max(prefix, from)) {
			if !strings.HasPrefix(l.name, prefix) || (t.inUse(l) && !yield(ScannedLock{t, l})) {
				return
			}
		}
	}
}

// Name returns the name of the lock.
func (s ScannedLock) Name() string { return s.lock.name }

// Limit returns the same number of slots as [View.Limit].
func (s ScannedLock) Limit() uint32 { return s.lock.lowestLimit(s.lock.limits()) }

// IsPool reports whether the lock is a pool.
func (s ScannedLock) IsPool() bool { return s.lock.asPool() != nil }

// Counts returns the numbers of holds, including those in their lock-delay, and of waiters.
func (s ScannedLock) Counts() (held, waiting int) {
	return s.table.countHolders(s.lock), s.table.queueLen(s.lock)
}

// Newest returns the token of the last grant.
func (s ScannedLock) Newest() uint64 {
	if s.lock.expanded == nil {
		return s.lock.soleHold.token
	}
	return s.lock.expanded.newestToken
}

// ActiveHolds iterates over the valid holds of the lock, oldest first.
func (s ScannedLock) ActiveHolds(yield func(ActiveHold) bool) {
	visit := func(h *hold) bool {
		if !s.table.isValid(h) {
			return true
		}
		x, details := h.extras(), h.details()
		v := ActiveHold{
			Token: h.token, Session: h.sessionRef(), Since: h.since, Until: x.expiresAt, TTL: x.ttl,
			Retained: details.retainedReason, WorkEnd: details.workEnd, Metadata: x.metadata, Account: h.accountName(),
			Breaking: details.breakMark != nil, IsKey: x.isKey,
		}
		if h.session != nil {
			v.Metadata = effectiveMetadata(v.Metadata, h.session)
		}
		return yield(v)
	}
	if s.lock.expanded == nil {
		visit(s.lock.soleHold)
		return
	}
	s.lock.expanded.holders.all(visit)
}

// SessionHolds iterates over the holds of a live session, oldest first. Leases do not belong to a
// session.
func (t *Table) SessionHolds(ref session.Ref) iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		c := t.sessions.Find(ref)
		if c == nil {
			return
		}
		for h := c.Held.firstHold; h != nil; h = h.next {
			if t.isValid(h) && !yield(t.appendHolder(nil, h.lock, h)[0]) {
				return
			}
		}
	}
}

// SessionWaiters iterates over the queued requests of a live session, oldest first.
func (t *Table) SessionWaiters(ref session.Ref) iter.Seq[Waiter] {
	return func(yield func(Waiter) bool) {
		c := t.sessions.Find(ref)
		if c == nil {
			return
		}
		for w := c.Held.firstWaiter; w != nil; w = w.next {
			if t.isWaiting(w) && !yield(waiterView(w)) {
				return
			}
		}
	}
}
