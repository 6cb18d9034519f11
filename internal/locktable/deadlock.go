package locktable

import (
	"slices"

	"github.com/lockd/lockd/session"
)

// This file detects requests that would wait forever.
//
// The vertices of the dependency graph are holds and waiters. A waiter depends on the conflicting
// holders of its locks and on the conflicting waiters ahead of it. A hold depends on its children,
// which are the holds and waiters that name it as their parent. A request is deadlocked if its
// dependencies lead back to it.
//
// For a semaphore, a cycle is not sufficient, because any holder that can proceed may free a slot.
// The search then also determines which vertices are stuck, meaning that they can never proceed.
//
// The search in this file serves cluster versions 3 and 4 and must keep their results. It does not
// add to Cost.Steps, because that would change the budget that remains for the rest of the entry.
// Later versions use cycle.go.

// maxEdges is the maximum number of dependencies that a search follows. If the search exceeds it,
// the request is queued.
const maxEdges = 10_000

// vertex is a hold or a waiter in the dependency graph. Exactly one of its fields is set.
type vertex struct {
	waiter *waiter
	hold   *hold
}

// legacySearch is the deadlock search of cluster versions 3 and 4.
type legacySearch struct {
	t       *Table
	request *waiter
	queued  bool // the request is already in its queues

	edges        int
	sawSlots     bool // the search followed a dependency on a semaphore
	reached      map[vertex]bool
	visitOrder   []dependency
	followedUpTo map[*lock]visitedPositions
	stuck        map[vertex]bool // restricts the search if not nil
}

// visitedPositions records the queue positions up to which a search has followed the waiters of a
// lock. It has one position for all waiters and one for the exclusive waiters.
type visitedPositions struct{ all, writers position }

// dependency is a vertex together with the edge by which the search reached it.
type dependency struct {
	vertex
	fromIndex int   // index of the dependent vertex in the search order; -1 for the request
	lock      *lock // lock on which the dependent waiter is blocked; nil for the child of a hold
}

// findCycle returns the cycle that queuing the request would close, or nil. A cycle requires that
// another request depends on the new one. That is possible only if the new request has a parent or
// overtakes a waiter.
func (t *Table) findCycle(c *clientSession, a *Acquire) []DeadlockStep {
	if a.Parent == 0 && len(t.holds.children) == 0 {
		// Waiters depend only on earlier waiters and on holds, so a cycle requires a parent.
		return nil
	}
	if !t.overtakes(a.Priority) && t.parentUncontended(c, a.Parent) {
		return nil
	}
	if t.boundsDeadlockSearch() {
		return (&cycleSearch{t: t, request: t.pendingWaiter(c, a)}).find()
	}
	return (&legacySearch{t: t, request: t.pendingWaiter(c, a)}).find()
}

// overtakes reports whether a new request of this priority would be ahead of a waiter in
// t.requestedLocks.
func (t *Table) overtakes(priority uint8) bool {
	return priority > 0 && slices.ContainsFunc(t.requestedLocks, func(l *lock) bool {
		return l != nil && l.expanded != nil && l.expanded.queue.after(makePosition(priority, t.entry.index)) != nil
	})
}

// parentUncontended reports whether a cycle through the parent can be ruled out without a full
// search, with the method and the step accounting of the cluster version.
func (t *Table) parentUncontended(c *clientSession, parent uint64) bool {
	if t.findsHoldsByToken() {
		return !t.mayDelayRequestedLocks(parent)
	}
	if !t.boundsDeadlockSearch() {
		uncontended, _ := t.ancestorsUncontended(c, parent, MaxEntryRecords)
		return uncontended
	}
	uncontended, steps := t.ancestorsUncontended(c, parent, maxParentScan)
	t.budget.chargeSteps(steps)
	return uncontended
}

// pendingWaiter returns a waiter for the request and t.requestedLocks, without queuing it.
func (t *Table) pendingWaiter(c *clientSession, a *Acquire) *waiter {
	return &waiter{
		pos: makePosition(a.Priority, t.entry.index), session: c, seq: a.Seq, owner: a.Owner,
		locks: t.requestedLocks, mode: a.Mode,
		count: a.Count, extra: newWaiterExtra(waiterExtra{parent: a.Parent, limit: t.ownLimit(a)}),
		metadata: a.Metadata,
	}
}

// ancestorsUncontended reports whether the session's hold with this token and all its ancestors are
// uncontended: their locks have no waiters, and none of those locks is in t.requestedLocks. That is
// the usual case, and it rules out a cycle through the parent. The function examines only the
// session's newest holds, at most limit of them. It also returns the number of steps taken.
func (t *Table) ancestorsUncontended(c *clientSession, token uint64, limit int) (uncontended bool, steps int) {
	h := c.Held.lastHold
	for n := 0; token != 0; n++ {
		if h == nil || h.token < token || n == limit {
			return false, steps
		}
		steps++
		if h.token == token {
			for l := range h.locks {
				steps++
				if (l.expanded != nil && l.expanded.queue.len() > 0) || slices.Contains(t.requestedLocks, l) {
					return false, steps
				}
			}
			token = h.details().parent
		}
		h = h.prev
	}
	return true, steps
}

// find returns the cycle through the request, or nil.
func (s *legacySearch) find() []DeadlockStep {
	cycleEnd := s.search()
	if cycleEnd >= 0 && s.sawSlots {
		if !s.findStuck() {
			return nil
		}
		cycleEnd = s.search()
	}
	if cycleEnd < 0 {
		return nil
	}
	return cycleThrough(s.request, s.visitOrder, cycleEnd)
}

// search follows dependencies breadth first. It returns the index in s.visitOrder of the dependency
// that leads back to the request, or -1 if there is none or the search exceeds maxEdges.
func (s *legacySearch) search() (cycleEnd int) {
	s.reached = make(map[vertex]bool)
	s.visitOrder = nil
	s.followedUpTo = make(map[*lock]visitedPositions)
	cycleEnd = -1
	s.follow(-1, s.request)
	for i := 0; i < len(s.visitOrder); i++ {
		if s.edges > maxEdges {
			return -1
		}
		n := s.visitOrder[i].vertex
		if n.waiter == s.request {
			cycleEnd = i
			if !s.sawSlots || s.stuck != nil {
				return cycleEnd
			}
			continue
		}
		if n.waiter != nil {
			s.follow(i, n.waiter)
			continue
		}
		for _, child := range s.childrenOf(n.hold) {
			s.visit(dependency{vertex: child, fromIndex: i})
		}
	}
	return cycleEnd
}

func (s *legacySearch) visit(next dependency) {
	s.edges++
	if s.reached[next.vertex] || (s.stuck != nil && !s.stuck[next.vertex]) || s.isObsolete(next.vertex) {
		return
	}
	s.reached[next.vertex] = true
	s.visitOrder = append(s.visitOrder, next)
}

// isObsolete reports whether the vertex has a session that has ended or a deadline that has passed.
// Its record still exists, but it cannot block a request permanently.
func (s *legacySearch) isObsolete(n vertex) bool {
	if n.hold != nil {
		return !s.t.isValid(n.hold)
	}
	return n.waiter != s.request && !s.t.isWaiting(n.waiter)
}

// follow visits the vertices that block w.
func (s *legacySearch) follow(fromIndex int, w *waiter) {
	for _, l := range w.locks {
		if l == nil {
			continue // The lock is not in use.
		}
		followed := s.followedUpTo[l]
		if w.pos <= followed.all || (w.mode == Shared && w.pos <= followed.writers) {
			continue
		}
		s.sawSlots = s.sawSlots || w.mode == Slot
		for n := range s.blockers(w, l) {
			s.visit(dependency{vertex: n, fromIndex: fromIndex, lock: l})
			if s.edges > maxEdges {
				return
			}
		}
		if w.mode == Shared {
			followed.writers = w.pos
		} else {
			followed.all = w.pos
		}
		s.followedUpTo[l] = followed
	}
}

// blockers iterates over the holds and waiters that block w on lock l, with their slot counts. If w
// is a reader, it iterates over only the writers in the queue. Readers do not block w, and
// examining them would take time that maxEdges does not limit.
func (s *legacySearch) blockers(w *waiter, l *lock) func(yield func(vertex, int) bool) {
	return func(yield func(vertex, int) bool) {
		conflictsWith := func(mode Mode) bool { return w.mode != Shared || mode == Exclusive }
		if l.expanded == nil {
			yield(vertex{hold: l.soleHold}, 1)
			return
		}
		for h := range l.expanded.holders.all {
			if !conflictsWith(h.mode) {
				break // All holders are readers.
			}
			if !yield(vertex{hold: h}, h.slotCount()) {
				return
			}
		}
		if r := s.request; !s.queued && r != w && r.pos < w.pos && conflictsWith(r.mode) &&
			r.waitsFor(l) && !yield(vertex{waiter: r}, r.slotCount()) {
			return
		}
		for level := range l.expanded.queue.levels {
			conflicting := &level.orderedList
			if w.mode == Shared {
				conflicting = &level.writers
			}
			for earlierWaiter := range conflicting.all {
				if earlierWaiter.pos >= w.pos || !yield(vertex{waiter: earlierWaiter}, earlierWaiter.slotCount()) {
					return
				}
			}
		}
	}
}

// childrenOf returns the holds and waiters that must end before h is released. It returns nil for a
// lease, because any client can release a lease.
func (s *legacySearch) childrenOf(h *hold) []vertex {
	if h.session == nil {
		return nil
	}
	if n := len(s.t.holds.children[h.token]); n > maxEdges {
		s.edges += n
		return nil
	}
	children := s.t.holds.children.sorted(h.token)
	if !s.queued && s.request.extras().parent == h.token {
		children = append(children, vertex{waiter: s.request})
	}
	return children
}

// findStuck computes s.stuck and reports whether the request is stuck. It first assumes that all
// reached vertices are stuck. It then repeatedly removes those that can proceed, until nothing
// changes.
func (s *legacySearch) findStuck() bool {
	s.stuck = map[vertex]bool{{waiter: s.request}: true}
	for _, n := range s.visitOrder {
		s.stuck[n.vertex] = true
	}
	steps := 0
	for changed := true; changed; {
		changed = false
		for _, next := range slices.Backward(s.visitOrder) { // Later vertices tend to have no dependencies.
			n := next.vertex
			steps += len(s.visitOrder)
			if steps > 10*maxEdges {
				return false
			}
			if s.stuck[n] && !s.remainsStuck(n) {
				s.stuck[n], changed = false, true
			}
		}
	}
	return s.stuck[vertex{waiter: s.request}]
}

// remainsStuck reports whether n is blocked by the vertices that are currently in s.stuck.
func (s *legacySearch) remainsStuck(n vertex) bool {
	if n.hold != nil {
		for _, child := range s.childrenOf(n.hold) {
			if s.stuck[child] {
				return true
			}
		}
		return false
	}
	w := n.waiter
	for _, l := range w.locks {
		if l == nil {
			continue
		}
		takenSlots := 0
		for blocker, slotCount := range s.blockers(w, l) {
			if s.stuck[blocker] {
				takenSlots += slotCount
			}
		}
		if takenSlots > 0 && (w.mode != Slot || !(tally{holders: takenSlots}).admits(l, Slot, w.demand())) {
			return true
		}
	}
	return false
}

// cycleThrough returns the waiters on the path from the request to order[cycleEnd], in that order.
func cycleThrough(request *waiter, order []dependency, cycleEnd int) (steps []DeadlockStep) {
	for i := cycleEnd; i >= 0; i = order[i].fromIndex {
		dep := order[i]
		if dep.lock == nil {
			continue
		}
		w := request
		if dep.fromIndex >= 0 {
			w = order[dep.fromIndex].waiter
		}
		steps = append(steps, DeadlockStep{
			Session:  w.session.Ref(),
			Owner:    w.owner,
			Name:     dep.lock.name,
			Metadata: effectiveMetadata(w.metadata, w.session),
		})
	}
	slices.Reverse(steps)
	return steps
}

// findCycleAfterResize returns a deadlock cycle that includes one of the lock's waiters, given the
// lock's new number of slots. It returns nil if there is none. It selects the search by cluster
// version.
func (t *Table) findCycleAfterResize(l *lock) []DeadlockStep {
	if t.boundsDeadlockSearch() {
		return t.findLimitCycle(l)
	}
	edges := 0
	for w := range l.expanded.queue.all {
		s := &legacySearch{t: t, request: w, queued: true, edges: edges}
		if cycle := s.find(); cycle != nil {
			return cycle
		}
		edges = s.edges
		if edges > maxEdges {
			return nil
		}
	}
	return nil
}

// DeadlockStep describes one waiter in a deadlock cycle. It waits for the lock Name, which the
// client in the next step holds or has requested earlier. The last step is followed by the first.
type DeadlockStep struct {
	Session  session.Ref
	Owner    uint64
	Name     string
	Metadata []byte
}
