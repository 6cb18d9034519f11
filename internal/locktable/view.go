package locktable

import (
	"iter"
	"math"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Validity classifies a fencing token.
type Validity = locktypes.Validity

// Results of [Table.CheckToken]. A Valid token belongs to a current holder. StaleToken means that
// the lock has other holders, and Free means that it has none.
const (
	Valid      = locktypes.Valid
	StaleToken = locktypes.Stale
	Free       = locktypes.Free
)

// Check is the result of [Table.CheckToken].
type Check = locktypes.Check

// Holder is a read-only view of a hold.
type Holder struct {
	Token uint64
	// Session is the holder's session. It is zero for a lease and during a lock-delay.
	Session session.Ref
	Owner   uint64
	Mode    Mode
	// Since is the cluster time of the grant. It is a timestamp, not an elapsed time.
	Since  time.Duration
	Levels int
	Names  []string
	Lease  session.ID
	// Until is the cluster time at which the lease or the lock-delay ends. It is 0 for a hold that
	// lasts as long as its session.
	Until time.Duration
	// TTL is the time from the grant or the last renewal of a lease to Until. Below cluster version
	// 5, it is the TTL of the grant. It is 0 for a hold that lasts as long as its session.
	TTL time.Duration
	// Retained is the end reason if the hold remains only for its minimum hold time or because of a
	// delayed release, and NotEnded otherwise.
	Retained EndReason
	// WorkEnd describes how the work under a retained hold ended. It is nil for other holds, and
	// below cluster version 7.
	WorkEnd *WorkEnd
	// Ended is the end reason if only the lock-delay of the hold remains, and NotEnded otherwise.
	Ended EndReason
	Value []byte
	// Metadata is the metadata of the hold, or the session's metadata if the hold has none.
	Metadata []byte
	// Slots lists the hold's slot numbers in this lock. They count from 0, unlike Reply.Slot, which
	// counts from 1. Slots is empty if the hold was granted before cluster version 3.
	Slots []uint32
	// Broken describes the pending break, or is nil if there is none.
	Broken *BreakMark
	// Account is the authenticated identity of the holder, or empty if it has none.
	Account string
	// IsKey reports whether the hold is a key; see [UpdateKeys]. If a key does not expire, Until
	// and TTL are 0.
	IsKey bool
	// Restored reports whether the hold is a key from before a restore, which cannot be renewed.
	Restored bool
	// Shards is the number of shards that a member of a pool keeps, without those that are moving.
	Shards int
	// PoolCount is Reply.PoolCount if a pool has granted the hold.
	PoolCount uint32
}

// Waiter is a read-only view of a queued request.
type Waiter struct {
	Session session.Ref
	Seq     uint64
	Owner   uint64
	Mode    Mode
	// Since is the cluster time at which the request was queued. It is a timestamp, not an elapsed
	// time.
	Since time.Duration
	// Until is the cluster time at which the request times out, or Forever.
	Until time.Duration
	Names []string
	Value []byte
	// Metadata is the metadata of the request, or the session's metadata if the request has none.
	Metadata []byte
	Priority uint8
	// Count is the number of slots requested. It is 1 for a read-write lock.
	Count int
	// Account is the authenticated identity of the waiter, or empty if it has none.
	Account string
	// Standby is true if the request is a run that another run's success would skip.
	Standby bool
}

// View is an immutable description of one lock as of the last applied entry.
type View struct {
	Name    string
	Limit   uint32   // lowest limit of the holders and waiters, unless Fixed; 0 for a read-write lock
	Fixed   bool     // Limit was set by SetSlots
	Holders []Holder // in token order, truncated to the requested limit
	Waiters []Waiter // in queue order, truncated to the requested limit
	Held    int      // total number of holds, including those in their lock-delay
	Queue   int      // total number of waiters
	Floor   uint64   // lowest token that a fenced resource should accept
	Newest  uint64   // token of the last grant
	Last    HoldEnd  // how the previous hold ended; see VersionPinnedFailure
	// LastResult is the result of the work under that hold, without its message.
	LastResult Result
	// Pool is zero unless the lock is a pool, whose holders are its members.
	Pool PoolStatus
}

// Index returns the index and the term of the last applied entry.
func (t *Table) Index() (index, term uint64) { return t.entry.index, t.entry.term }

// Clock returns the cluster time.
func (t *Table) Clock() time.Duration { return t.clock }

// Counter returns the last token that was granted.
func (t *Table) Counter() uint64 { return t.issuer.lastToken }

// Incarnation returns the ID of the cluster's incarnation, which changes with each restore or
// recovery. It also returns the cluster time at which the embargo ends and locks are granted again.
func (t *Table) Incarnation() (incarnation [16]byte, embargo time.Duration) {
	return t.issuer.incarnation, t.issuer.embargoEnd
}

// LiveSessions iterates over the live sessions in the order in which they were opened. It provides
// the input for [session.Keeper.Start].
func (t *Table) LiveSessions() iter.Seq[session.Params] { return t.LiveSessionsAfter(0) }

// LiveSessionsAfter iterates over the live sessions that were opened after the given log index. It
// does not scan earlier sessions.
func (t *Table) LiveSessionsAfter(index uint64) iter.Seq[session.Params] {
	return func(yield func(session.Params) bool) {
		if index == math.MaxUint64 {
			return
		}
		sessions := &t.sessions.byIndex
		for s := sessions.atOrAfter(index + 1); s != nil; s = sessions.after(s.session.Ref().Index) {
			if s.session.Alive() && !yield(s.session.Params()) {
				return
			}
		}
	}
}

// SessionByID returns the live session with the given ID. If there is none, ok is false.
func (t *Table) SessionByID(id session.ID) (ref session.Ref, ok bool) {
	if c := t.sessions.FindByID(id); c != nil {
		return c.Ref(), true
	}
	return session.Ref{}, false
}

// SessionAt returns the live session that was opened at the given log index. If there is none, ok
// is false.
func (t *Table) SessionAt(index uint64) (ref session.Ref, ok bool) {
	if c := t.sessions.At(index); c != nil && c.Alive() {
		return c.Ref(), true
	}
	return session.Ref{}, false
}

// Session returns the parameters and the metadata of a session. If the session is unknown or has
// ended, ok is false.
func (t *Table) Session(ref session.Ref) (params session.Params, metadata []byte, ok bool) {
	c := t.sessions.Find(ref)
	if c == nil {
		return session.Params{}, nil, false
	}
	return c.Params(), c.Metadata(), true
}

// SessionTotal returns the total number of holds, waiters and leases of a session, or 0 if the
// session is unknown.
func (t *Table) SessionTotal(ref session.Ref) int {
	c := t.sessions.Find(ref)
	if c == nil {
		return 0
	}
	return c.Held.holds + c.Held.waiters + c.Held.leases
}

// IsDuplicate reports whether cmd is a retry of an Open, Acquire, SetValue or UpdateKeys that was
// already applied. Such a retry returns the earlier result and does not grow the state. IsDuplicate
// returns false for all other commands, including TakeLease.
func (t *Table) IsDuplicate(cmd Command) bool {
	var req *Request
	switch c := cmd.(type) {
	case *Open:
		return t.sessions.FindByID(c.ID) != nil
	case *Acquire:
		req = &c.Request
	case *SetValue:
		req = &c.Request
	case *UpdateKeys:
		req = &c.Request
	default:
		return false
	}
	c := t.sessions.Find(req.Session)
	if c == nil {
		return false
	}
	_, status := c.CheckSeq(req.Seq)
	return status == session.Duplicate || c.Held.bySeq[req.Seq] != nil
}

// Len returns the numbers of locks, of live sessions, and of ended sessions that still have
// records.
func (t *Table) Len() (locks, live, ended int) {
	live, ended = t.sessions.Len()
	return len(t.locks.byName), live, ended
}

// Totals returns the numbers of holds and of queued waiters. Those of ended sessions count until
// their records are removed, and an ended hold counts until its lock-delay has passed. The requests
// of pool members are not waiters, because no hold blocks them.
func (t *Table) Totals() (holds, waits int) {
	return t.holds.count, t.sessions.queued - t.sessions.memberRequests
}

// CheckToken reports whether a fencing token is valid for the named lock. The token of a retained
// hold is not, because its holder has stopped.
func (t *Table) CheckToken(name string, token uint64) Check {
	l := t.locks.byName[name]
	if l == nil {
		return Check{Validity: Free}
	}
	check := Check{Validity: Free, Floor: l.floor()}
	if l.expanded != nil {
		check.Newest = l.expanded.newestToken
	} else {
		check.Newest = l.soleHold.token
	}
	if h := l.holder(token); h != nil && t.isValid(h) && !h.isRetained() {
		check.Validity = Valid
	} else if newest := t.newestHolder(l); newest != 0 && (t.countHolders(l) > 1 || !l.holder(newest).isRetained()) {
		check.Validity = StaleToken
	}
	return check
}

// Lock returns a view of the named lock with up to limit holders and up to limit waiters. If the
// lock does not exist, ok is false.
func (t *Table) Lock(name string, limit int) (v View, ok bool) {
	if v, ok = t.LockHolders(name, limit); ok {
		v.Waiters = t.Waiters(name, limit)
	}
	return v, ok
}

// Waiters returns the first waiters of the named lock, at most limit of them.
func (t *Table) Waiters(name string, limit int) (waiters []Waiter) {
	l := t.locks.byName[name]
	if l == nil || l.expanded == nil {
		return nil
	}
	for w := range l.expanded.queue.all {
		if len(waiters) >= limit {
			break
		}
		if t.isWaiting(w) {
			waiters = append(waiters, waiterView(w))
		}
	}
	return waiters
}

// LockHolders is like [Table.Lock], but lists no waiters.
func (t *Table) LockHolders(name string, limit int) (v View, ok bool) {
	l := t.locks.byName[name]
	if l == nil || !t.inUse(l) {
		return View{}, false
	}
	v = View{
		Name:  name,
		Limit: l.lowestLimit(l.limits()),
		Fixed: l.fixed,
		Floor: l.floor(),
		Held:  t.countHolders(l),
		Queue: t.queueLen(l),
		Pool:  t.poolStatus(l.asPool()),
	}
	if l.expanded == nil {
		v.Newest = l.soleHold.token
		v.Holders = t.appendHolder(v.Holders, l, l.soleHold)
	} else {
		v.Newest, v.Last = l.expanded.newestToken, l.expanded.lastEnd.HoldEnd
		for h := range l.expanded.holders.all {
			if len(v.Holders) >= limit {
				break
			}
			v.Holders = t.appendHolder(v.Holders, l, h)
		}
	}
	v.Last, v.LastResult = t.withResult(l, v.Last)
	return v, true
}

// QueuedModes iterates over the modes of the named lock's waiters, in queue order.
func (t *Table) QueuedModes(name string) iter.Seq[Mode] {
	return func(yield func(Mode) bool) {
		l := t.locks.byName[name]
		if l == nil || l.expanded == nil {
			return
		}
		for w := range l.expanded.queue.all {
			if t.isWaiting(w) && !yield(w.mode) {
				return
			}
		}
	}
}

func (t *Table) appendHolder(list []Holder, l *lock, h *hold) []Holder {
	if !t.blocks(h) {
		return list
	}
	x := h.extras()
	v := Holder{
		Token:    h.token,
		Owner:    h.owner,
		Mode:     h.mode,
		Since:    h.since,
		Levels:   int(h.levels),
		Lease:    x.leaseID,
		Until:    x.expiresAt,
		TTL:      x.ttl,
		Retained: h.details().retainedReason,
		WorkEnd:  h.details().workEnd,
		Ended:    x.endReason,
		Value:    x.value,
		Metadata: x.metadata,
		Broken:   h.details().breakMark,
		Account:  h.accountName(),
		IsKey:    x.isKey,
		Restored: x.isKey && t.issuer.isRestored(h),
	}
	if m := h.details().member; m != nil {
		v.Shards = m.kept.len()
	}
	if g := h.details().item; g != nil {
		v.PoolCount = g.count
	}
	if x.ttl == Forever {
		v.Until, v.TTL = 0, 0
	}
	for _, n := range h.slotsOf(l) {
		v.Slots = append(v.Slots, n-1)
	}
	if h.session != nil {
		v.Session, v.Metadata = h.session.Ref(), effectiveMetadata(x.metadata, h.session)
	}
	if !t.isValid(h) && x.endReason == NotEnded {
		reason, _ := t.endOf(h)
		v.Session = session.Ref{}
		v.Ended = reason
		v.Until = t.blockedUntil(h)
		v.Value = nil
		v.Metadata = nil
		v.Account = ""
	}
	for l := range h.locks {
		v.Names = append(v.Names, l.name)
	}
	return append(list, v)
}

// effectiveMetadata returns the metadata of a hold or waiter, or the session's metadata if it has
// none.
func effectiveMetadata(metadata []byte, c *clientSession) []byte {
	if len(metadata) > 0 {
		return metadata
	}
	return c.Metadata()
}

func waiterView(w *waiter) Waiter {
	v := Waiter{
		Session:  w.session.Ref(),
		Seq:      w.seq,
		Owner:    w.owner,
		Mode:     w.mode,
		Since:    w.since,
		Until:    w.timeoutAt,
		Standby:  w.isStandby(),
		Value:    w.value,
		Metadata: effectiveMetadata(w.metadata, w.session),
		Priority: priorityOf(w.pos),
		Count:    w.slotCount(),
		Account:  w.session.Held.account.name(),
	}
	for _, l := range w.locks {
		v.Names = append(v.Names, l.name)
	}
	return v
}

// Names returns the sorted names of all locks with the given prefix.
func (t *Table) Names(prefix string) []string { return t.NamesAfter(prefix, "", len(t.locks.byName)) }

// NamesAfter returns up to limit lock names with the given prefix, in sorted order, starting with
// the first name that is greater than after. It examines only the locks that it returns and locks
// that contain only obsolete records.
func (t *Table) NamesAfter(prefix, after string, limit int) []string {
	var names []string
	for l := range t.Scan(prefix, after) {
		if len(names) >= limit {
			break
		}
		if l.Name() != after {
			names = append(names, l.Name())
		}
	}
	return names
}

// countHolders returns the number of holds that block other requests for the lock.
func (t *Table) countHolders(l *lock) (n int) {
	switch {
	case l.expanded == nil:
		return t.tallyHolders(l).holders
	case !t.hasObsoleteRecordsV1():
		return l.expanded.holders.len()
	}
	for h := range l.expanded.holders.all {
		if t.blocks(h) {
			n++
		}
	}
	return n
}

// Wait returns the outcome of a live session's queued request, or a Queued reply if the request is
// still waiting. If there is no such request, ok is false.
func (t *Table) Wait(ref session.Ref, seq uint64) (r Reply, ok bool) {
	c := t.sessions.Find(ref)
	if c == nil {
		return Reply{}, false
	}
	w := c.Held.bySeq[seq]
	switch {
	case w == nil:
		return Reply{}, false
	case w.outcome.Code != 0:
		return t.withItem(w.outcome), true
	}
	return t.withEmbargoEnd(Reply{Code: Queued, Index: w.index(), Ahead: t.waitersAhead(w)}), true
}
