package locktable

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// lock is the state of one lock name. It exists while it has a holder, a waiter, a lock-delay or a
// fixed number of slots, or is a pool.
//
// Nearly all locks have one exclusive holder and no waiters. Such a lock needs only this struct,
// because the rest of its state can be derived from its hold. Any other lock gets an expandedState
// and keeps it until the lock is removed.
type lock struct {
	name string
	// soleHold is the exclusive holder if expanded is nil.
	soleHold *hold
	expanded *expandedState
	// limit is the number of slots, or 0 for a read-write lock. See also lowestLimit.
	limit uint32
	// fixed indicates that SetSlots set limit. A fixed limit overrides the limits in requests and
	// keeps the lock in existence.
	fixed bool
	// fixedUntilIdle indicates that SetSlots has cleared a fixed limit. That limit still applies
	// until the lock has no holders and no waiters.
	fixedUntilIdle bool
	removed        bool // the lock was removed from the Table
	freed          bool // the lock is in scanQueue.freed
	paged          bool // the lock is on a page of the catalog
}

// expandedState is the state of a lock that needs more than a single exclusive holder: the list of
// holders, the queue, and information about earlier holds. It is stored as a separate record.
type expandedState struct {
	lock    *lock
	holders orderedList[hold] // by token
	queue   queue
	owners  *ownerIndex // nil until the lock has ownerIndexThreshold holders and waiters
	slots   *slotSet    // nil unless a slot has been granted
	pool    *pool       // nil unless the lock is a pool

	// floor is the result of lock.floor. Before the first grant, it is the value that the token
	// counter had when the lock was created.
	floor uint64
	// newestToken is the token of the last grant.
	newestToken uint64
	// lastEnd describes how the previous hold ended.
	lastEnd lastEnd
	// deferredKey is the lock's key in scanQueue.deferred, or 0 if the lock has no deferred
	// grants.
	deferredKey uint64
	// scanFrom is the queue position at which to start looking for waiters to grant: that of the
	// first waiter that was blocked before the lock was freed. It is valid while the lock is in
	// scanQueue.freed or scanQueue.deferred.
	scanFrom position
	// standbys has the waiters with retryFailed, by entry index. It is nil if there are none.
	standbys *orderedList[waiter]
	// skipBefore is the index of the last success while its standbys remain to be removed, or 0.
	skipBefore uint64
	row        rowState
}

// holdings is the lock table's state for one session. Its holds and waits form two doubly linked
// lists in the order of creation.
type holdings struct {
	session                 *clientSession
	firstHold, lastHold     *hold
	firstWaiter, lastWaiter *waiter
	holds, waiters          int
	queued                  int                     // number of waiters without an outcome
	leases                  int                     // number of current leases that the session acquired
	bySeq                   map[uint64]*waiter      // includes finished waiters until they are acknowledged
	revocations             []*revocation           // oldest first
	account                 *account                // nil if the session has no account
	liveness                locktypes.LivenessState // the leader's last view of an expired session
	removed                 bool
	row                     rowState
}

// clientSession is a session together with its holds and waiters, which are in the field Held.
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
	otherLocks []*lock // all locks after the first
	delay      time.Duration
	leaseID    session.ID
	ttl        time.Duration // see Holder.TTL; 0 if the hold is not a lease
	expiresAt  time.Duration // cluster time at which the lease or the lock-delay ends
	takenFrom  uint64        // token of the lease that this lease took over
	acquirer   uint64        // index of the session that the lease counts against, or 0
	account    *account      // account that the lease counts against
	endReason  EndReason     // end reason if only the lock-delay remains, otherwise NotEnded
	isKey      bool          // the lease is a key; see UpdateKeys
	value      []byte
	metadata   []byte
	deadline   *deadline
	details    *holdDetails
	revision   *keyRevision // nil unless the lease is a key with a revision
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
	for _, l := range h.extras().otherLocks {
		if !yield(l) {
			return
		}
	}
}

// waiter is a queued Acquire request. After the request leaves the queues of its locks, the waiter
// stores the outcome until the client acknowledges it in Request.Seen.
type waiter struct {
	pos         position
	session     *clientSession
	seq         uint64
	owner       uint64
	locks       []*lock // nil once the waiter has an outcome
	since       time.Duration
	timeoutAt   time.Duration // cluster time at which the wait times out, or Forever
	mode        Mode
	lastBlocker uint8  // index in locks of the last lock that blocked the waiter; version 1 only
	count       uint32 // number of slots requested in each lock; 0 means 1
	delay       time.Duration
	extra       *waiterExtra
	value       []byte
	metadata    []byte
	outcome     Reply // Code is 0 while the request is queued
	deadline    *deadline
	removed     bool

	prev, next *waiter // links in the session's list of waiters
	row        rowState
}

// waiterExtra contains the fields that most waiters do not need.
type waiterExtra struct {
	leaseID session.ID
	ttl     time.Duration // TTL of the requested lease; 0 if the request is not for a lease
	parent  uint64        // see Acquire.Parent
	minHold time.Duration // see Acquire.MinHold
	limit   uint32        // own limit; 0 if the waiter has the limit of its locks
	// member is Options.Member. The request of a member is not in the queue of its pool, and has no
	// events or timings, because it waits by design.
	member    uint64
	movesOnly bool // the request of a member exceeds a quota, so it cannot get a shard

	retryFailed bool // see standby.go

	claim *claim // nil unless the request is a run
	// recheckAt is the cluster time at which Table.recheck examines a run, or 0.
	recheckAt time.Duration
}

// isStandby reports whether the waiter leaves the queue if another run of its job succeeds.
func (w *waiter) isStandby() bool { return w.extras().retryFailed || w.extras().claim.hasPeriod() }

var emptyWaiterExtra waiterExtra

func newWaiterExtra(x waiterExtra) *waiterExtra {
	if x == emptyWaiterExtra {
		return nil
	}
	y := new(waiterExtra)
	*y = x
	return y
}

// extras returns the optional fields of the waiter, or their zero values if it has none. The result
// must not be modified.
func (w *waiter) extras() *waiterExtra {
	if w.extra == nil {
		return &emptyWaiterExtra
	}
	return w.extra
}

func (l *lock) add(h *hold) {
	s := l.expanded
	if s == nil {
		l.soleHold = h
		return
	}
	s.holders.push(h.token, h)
	if h.mode == Slot {
		s.takeSlots(h)
	}
	s.owners.addHold(h, 1)
	s.indexOwnersIfLarge()
}

func (l *lock) remove(h *hold) {
	s := l.expanded
	if s == nil {
		l.soleHold = nil
		return
	}
	s.holders.remove(h.token)
	if h.mode == Slot {
		s.releaseSlots(h)
	}
	s.owners.addHold(h, -1)
}

func (s *expandedState) enqueue(w *waiter) {
	if token := w.extras().member; token != 0 {
		m := s.pool.member(token)
		m.requests = append(m.requests, w)
		return
	}
	s.queue.push(w)
	if w.extras().retryFailed {
		lazy(&s.standbys).push(w.index(), w)
	}
	s.owners.addWaiter(w, 1)
	s.indexOwnersIfLarge()
}

func (s *expandedState) dequeue(w *waiter) {
	if token := w.extras().member; token != 0 {
		m := s.pool.member(token)
		m.requests = slices.DeleteFunc(m.requests, func(other *waiter) bool { return other == w })
		return
	}
	s.queue.remove(w)
	if w.extras().retryFailed {
		s.removeStandby(w)
	}
	s.owners.addWaiter(w, -1)
}

// ensureExpanded returns the lock's expandedState, creating it if necessary.
func (l *lock) ensureExpanded(floor uint64) *expandedState {
	if l.expanded == nil {
		l.expanded = &expandedState{lock: l, floor: floor, newestToken: floor}
		if h := l.soleHold; h != nil {
			l.expanded.floor, l.expanded.newestToken = h.token, h.token
			if reason := h.extras().endReason; reason != NotEnded {
				l.expanded.lastEnd.HoldEnd = HoldEnd{How: reason, Token: h.token}
			}
			l.soleHold = nil
			l.add(h)
		}
	}
	return l.expanded
}

// holder returns the hold with the given token, or nil.
func (l *lock) holder(token uint64) *hold {
	if l.expanded != nil {
		return l.expanded.holders.get(token)
	}
	if l.soleHold != nil && l.soleHold.token == token {
		return l.soleHold
	}
	return nil
}

// firstHolder returns the oldest hold of the lock, or nil.
func (l *lock) firstHolder() *hold {
	if l.expanded != nil {
		return l.expanded.holders.first()
	}
	return l.soleHold
}

// isEmpty reports whether the lock has no holds, no waiters and no fixed limit, and is not a pool.
func (l *lock) isEmpty() bool {
	return l.soleHold == nil && !l.fixed && l.asPool() == nil &&
		(l.expanded == nil || (l.expanded.holders.len() == 0 && l.expanded.queue.len() == 0))
}
