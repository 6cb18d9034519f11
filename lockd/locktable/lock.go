package locktable

import (
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// lock is the state of one lock name. It exists while it has a holder, a waiter, a lock-delay or a
// fixed number of slots.
//
// Nearly all locks have one exclusive holder and no waiters. Such a lock needs only this struct,
// because the rest of its state can be derived from its hold. Any other lock gets a sharedState and
// keeps it until the lock is removed.
type lock struct {
	name string
	// sole is the exclusive holder if shared is nil.
	sole   *hold
	shared *sharedState
	// limit is the number of slots, or 0 for a read-write lock.
	limit uint32
	// fixed indicates that SetSlots set limit. A fixed limit overrides the limits in requests and
	// keeps the lock in existence.
	fixed bool
	// fixedUntilIdle indicates that a fixed limit was cleared but still applies until the lock is
	// no longer in use.
	fixedUntilIdle bool
	removed        bool // the lock was removed from the Table
	freed          bool // the lock is in Table.freed
	paged          bool // the lock is on a page of the catalog
}

// sharedState is the state of a lock beyond a single exclusive holder: further holders, waiters,
// and information about earlier holds. It is stored as a separate record.
type sharedState struct {
	lock    *lock
	holders orderedList[hold] // by token
	queue   queue
	members map[*clientSession]*member
	slots   *slotSet // nil unless a slot has been granted

	// floor is the result of lock.floor. Before the first grant, it is the value that the token
	// counter had when the lock was created.
	floor uint64
	// newest is the token of the last grant.
	newest uint64
	// last describes how the most recently ended hold ended.
	last Ending
	// deferredKey is the lock's key in Table.deferred, or 0 if the lock has no deferred grants.
	deferredKey uint64
	// scanFrom is the position of the first waiter that the lock did not admit before it was freed.
	// It is valid while the lock is in Table.freed or Table.deferred.
	scanFrom position
	row      rowState
}

// member lists the holds and waits of one session on a lock with shared state.
type member struct {
	holds []*hold
	waits []*wait
}

// memberIndexThreshold is the number of holders and waiters at which a lock starts to index them by
// session. Below it, no session can have reached MaxRecordsPerName.
const memberIndexThreshold = MaxRecordsPerName

// holdings is the lock table's state for one session. Its holds and waits form two doubly linked
// lists in the order of creation.
type holdings struct {
	session             *clientSession
	firstHold, lastHold *hold
	firstWait, lastWait *wait
	holds, waits        int
	queued              int              // number of waits without an outcome
	leases              int              // number of current leases that the session acquired
	bySeq               map[uint64]*wait // includes finished waits until they are acknowledged
	revocations         []*revocation    // oldest first
	account             *account         // nil if the session has no account
	removed             bool
	row                 rowState
}

// clientSession is a session together with its holds and waits, which are in the field Held.
type clientSession = session.Session[holdings]

// hold is one grant of one or more locks under a single token.
type hold struct {
	token   uint64
	index   uint64         // index of the entry that granted the hold
	session *clientSession // nil for a lease, and for an ended hold during its lock-delay
	owner   uint64
	lock    *lock // first lock of the hold
	extra   *holdExtra
	since   time.Duration
	levels  uint32 // reentrancy count, at least 1
	slot    uint32 // first slot number, counted from 1; 0 if the hold has no numbered slots
	mode    Mode
	removed bool

	prev, next *hold // links in the session's list of holds
	row        rowState
}

// holdExtra contains the fields that most holds do not need.
type holdExtra struct {
	rest      []*lock // all locks after the first
	delay     time.Duration
	lease     session.ID
	ttl       time.Duration // TTL of the lease; 0 if the hold is not a lease
	until     time.Duration // cluster time at which the lease or the lock-delay ends
	takenFrom uint64        // token of the lease that this lease took over
	acquirer  uint64        // index of the session that the lease counts against, or 0
	account   *account      // account that the lease counts against
	endReason EndReason     // end reason if only the lock-delay remains, otherwise NotEnded
	value     []byte
	metadata  []byte
	deadline  *deadline
	details   *holdDetails
}

var emptyHoldExtra holdExtra

// extras returns the optional fields of the hold, or their zero values if it has none. The result
// must not be modified unless h.extra is set.
func (h *hold) extras() *holdExtra {
	if h.extra == nil {
		return &emptyHoldExtra
	}
	return h.extra
}

// locks iterates over the locks of the hold.
func (h *hold) locks(yield func(*lock) bool) {
	if !yield(h.lock) {
		return
	}
	for _, l := range h.extras().rest {
		if !yield(l) {
			return
		}
	}
}

// wait is a queued Acquire request. After the request leaves the queues of its locks, the wait
// stores the outcome until the client acknowledges it in Request.Seen.
type wait struct {
	pos         position
	session     *clientSession
	seq         uint64
	owner       uint64
	locks       []*lock // nil once the wait has an outcome
	since       time.Duration
	until       time.Duration // cluster time at which the wait times out, or Forever
	mode        Mode
	lastBlocker uint8  // index in locks of the last lock that blocked the wait; version 1 only
	count       uint32 // number of slots requested in each lock; 0 means 1
	delay       time.Duration
	extra       *waitExtra
	value       []byte
	metadata    []byte
	outcome     Reply // Code is 0 while the request is queued
	deadline    *deadline
	removed     bool

	prev, next *wait // links in the session's list of waits
	row        rowState
}

// waitExtra contains the fields that most waits do not need.
type waitExtra struct {
	lease   session.ID
	ttl     time.Duration // TTL of the requested lease; 0 if the request is not for a lease
	parent  uint64        // see Acquire.Parent
	minHold time.Duration // see Acquire.MinHold
}

var emptyWaitExtra waitExtra

func newWaitExtra(x waitExtra) *waitExtra {
	if x == emptyWaitExtra {
		return nil
	}
	y := new(waitExtra)
	*y = x
	return y
}

// extras returns the optional fields of the wait, or their zero values if it has none. The result
// must not be modified.
func (w *wait) extras() *waitExtra {
	if w.extra == nil {
		return &emptyWaitExtra
	}
	return w.extra
}

func (l *lock) add(h *hold) {
	s := l.shared
	if s == nil {
		l.sole = h
		return
	}
	s.holders.push(h.token, h)
	if h.mode == Slot {
		s.takeSlots(h)
	}
	if h.session == nil {
		return
	}
	if m := s.memberForAdd(h.session); m != nil {
		m.holds = append(m.holds, h)
	}
}

func (l *lock) remove(h *hold) {
	s := l.shared
	if s == nil {
		l.sole = nil
		return
	}
	s.holders.remove(h.token)
	if h.mode == Slot {
		s.releaseSlots(h)
	}
	s.unindexHold(h)
}

// unindexHold removes a hold from the members index when the hold ends or is detached from its
// session.
func (s *sharedState) unindexHold(h *hold) {
	if m := s.members[h.session]; m != nil && h.session != nil {
		m.holds = without(m.holds, h)
		s.removeMemberIfEmpty(h.session, m)
	}
}

func (s *sharedState) enqueue(w *wait) {
	s.queue.push(w)
	if m := s.memberForAdd(w.session); m != nil {
		m.waits = append(m.waits, w)
	}
}

func (s *sharedState) dequeue(w *wait) {
	s.queue.remove(w)
	if m := s.members[w.session]; m != nil {
		m.waits = without(m.waits, w)
		s.removeMemberIfEmpty(w.session, m)
	}
}

func (s *sharedState) removeMemberIfEmpty(c *clientSession, m *member) {
	if len(m.holds)+len(m.waits) == 0 {
		delete(s.members, c)
	}
}

func without[T comparable](list []T, elem T) []T {
	for i, x := range list {
		if x == elem {
			return append(list[:i], list[i+1:]...)
		}
	}
	return list
}

// memberForAdd returns the member to which the caller must add a new hold or wait, or nil if the
// caller has nothing to add. The lock has no index below memberIndexThreshold. When it reaches that
// size, memberForAdd builds the index from the holders and the queue, which already include the new
// record.
func (s *sharedState) memberForAdd(c *clientSession) *member {
	if s.members == nil {
		if s.holders.len()+s.queue.len() < memberIndexThreshold {
			return nil
		}
		s.members = make(map[*clientSession]*member)
		for h := range s.holders.all {
			if h.session != nil {
				m := s.getOrCreateMember(h.session)
				m.holds = append(m.holds, h)
			}
		}
		for w := range s.queue.all {
			m := s.getOrCreateMember(w.session)
			m.waits = append(m.waits, w)
		}
		return nil
	}
	return s.getOrCreateMember(c)
}

func (s *sharedState) getOrCreateMember(c *clientSession) *member {
	m := s.members[c]
	if m == nil {
		m = &member{}
		s.members[c] = m
	}
	return m
}

// ensureShared returns the lock's shared state, creating it if necessary.
func (l *lock) ensureShared(floor uint64) *sharedState {
	if l.shared == nil {
		l.shared = &sharedState{lock: l, floor: floor, newest: floor}
		if h := l.sole; h != nil {
			l.shared.floor, l.shared.newest = h.token, h.token
			if reason := h.extras().endReason; reason != NotEnded {
				l.shared.last = Ending{How: reason, Token: h.token}
			}
			l.sole = nil
			l.add(h)
		}
	}
	return l.shared
}

// holder returns the hold with the given token, or nil.
func (l *lock) holder(token uint64) *hold {
	if l.shared != nil {
		return l.shared.holders.get(token)
	}
	if l.sole != nil && l.sole.token == token {
		return l.sole
	}
	return nil
}

// empty reports whether the lock has no holds, no waiters and no fixed limit.
func (l *lock) empty() bool {
	return l.sole == nil && !l.fixed && (l.shared == nil || l.shared.holders.len() == 0 && l.shared.queue.len() == 0)
}

// sessionRecords returns the number of holds and waits that the session has on the lock, and the
// hold and the wait of the given owner, if any.
func (l *lock) sessionRecords(c *clientSession, owner uint64) (n int, h *hold, w *wait) {
	count := func(x *hold) {
		if x.session == c {
			n++
			if x.owner == owner {
				h = x
			}
		}
	}
	if l.shared == nil {
		if l.sole != nil {
			count(l.sole)
		}
		return n, h, nil
	}
	holds, waits := l.shared.holders.all, l.shared.queue.all
	if l.shared.members != nil {
		m := l.shared.members[c]
		if m == nil {
			return 0, nil, nil
		}
		holds, waits = slices.Values(m.holds), slices.Values(m.waits)
	}
	for x := range holds {
		count(x)
	}
	for x := range waits {
		if x.session == c {
			n++
			if x.owner == owner {
				w = x
			}
		}
	}
	return n, h, w
}
