package locktable

import (
	"iter"
	"maps"
	"slices"
)

// This file implements deadlock detection from cluster version 5 on. See deadlock.go for the
// definitions of a deadlock and of the dependency graph, and for the search of earlier versions.
//
// The cost of the search does not depend on the length of a queue, because it skips two kinds of
// vertices:
//
//   - A waiter for a single lock or a single slot. The conflicting waiters behind it have all of
//     its dependencies too, so it adds no new ones. Only its limit can matter.
//   - A hold without a waiter among its descendants, which can always be released. Before version
//     9, the search skips only the holds without children.
//
// A deadlock in a subgraph is also a deadlock in the whole graph. The search therefore starts with
// a small subgraph, and expands its scope only if it finds no deadlock there.
//
// All work counts toward Cost.Steps. A search that exceeds its budget reports no deadlock.

const (
	// maxSearchSteps is the value of Cost.Steps at which a search stops. The rest of MaxEntrySteps
	// is reserved for executing the command.
	maxSearchSteps = MaxEntrySteps - 4*MaxNames

	// maxParentScan is the number of a session's newest holds that ancestorsUncontended checks, and
	// the number of ancestors in scopeAncestors.
	maxParentScan = 16
)

// scope selects the vertices that a search follows.
type scope uint8

const (
	scopeAncestors scope = iota // ancestors of the request, and the last writer ahead of a reader
	scopeHolders                // also other holders, and their children
	scopeMultiLock              // also waiters for several locks
	scopeMultiSlot              // also waiters for several slots or with lower limits; see findStuck
)

// cycleSearch determines whether a request depends on itself.
type cycleSearch struct {
	t         *Table
	request   *waiter
	queued    bool    // the request is already in its queues
	ancestors []*hold // of the request, nearest first

	scope      scope
	exhausted  bool // the step budget is used up
	sawSlots   bool // the search followed a dependency on a semaphore
	reached    map[vertex]bool
	visitOrder []dependency
	// followedUpTo records, for each lock, the queue position up to which the search has followed
	// its waiters. If a lock has an entry, its holders have been followed too.
	followedUpTo map[*lock]position
	stuck        *stuckSet // restricts the search if not nil
}

// findLimitCycle returns a deadlock cycle that includes one of the lock's waiters, given the lock's
// current number of slots. It returns nil if there is none. It searches only from waiters that have
// a parent or also wait for other locks, because a cycle cannot enter the queue at any other
// waiter.
func (t *Table) findLimitCycle(l *lock) []DeadlockStep {
	if len(t.holds.children) == 0 {
		return nil
	}
	s := cycleSearch{t: t, queued: true}
	for w := range l.expanded.queue.all {
		if !s.spend(1) {
			break
		}
		if !t.isWaiting(w) || (w.extras().parent == 0 && len(w.locks) == 1) {
			continue
		}
		s.request = w
		if cycle := s.find(); cycle != nil {
			return cycle
		}
	}
	return nil
}

// spend counts n steps and reports whether the budget allows them.
func (s *cycleSearch) spend(n int) bool {
	s.exhausted = s.exhausted || s.t.budget.cost.Steps+n > maxSearchSteps
	if s.exhausted {
		return false
	}
	s.t.budget.chargeSteps(n)
	return true
}

// find returns the cycle through the request, or nil.
func (s *cycleSearch) find() []DeadlockStep {
	s.scope = scopeHolders
	if s.t.findsHoldsByToken() && !s.queued {
		s.scope, s.ancestors = scopeAncestors, s.t.ancestorsOf(s.request.extras().parent)
	}
	for ; s.scope <= scopeMultiSlot && !s.exhausted; s.scope++ {
		if s.scope == scopeHolders && len(s.ancestors) > 0 && s.willGetSlots() {
			break
		}
		s.stuck = nil
		cycleEnd := s.search()
		if cycleEnd < 0 && s.scope == scopeMultiLock {
			// Skip scopeMultiSlot. Its waiters lead to no new vertices, so they cannot complete a
			// cycle.
			break
		}
		if cycleEnd >= 0 && s.sawSlots {
			// A cycle through slots is a deadlock only if no other holder can free enough of them.
			s.stuck = s.findStuck()
			if s.stuck == nil {
				continue
			}
			cycleEnd = s.search()
		}
		if cycleEnd >= 0 {
			return cycleThrough(s.request, s.visitOrder, cycleEnd)
		}
	}
	return nil
}

// search follows dependencies breadth first. It returns the index in s.visitOrder of the dependency
// that leads back to the request, or -1.
func (s *cycleSearch) search() int {
	s.reached = map[vertex]bool{}
	s.visitOrder = nil
	s.followedUpTo = map[*lock]position{}
	s.sawSlots = false
	cycleEnd := -1
	s.followWaiter(-1, s.request)
	for i := 0; i < len(s.visitOrder) && !s.exhausted; i++ {
		switch n := s.visitOrder[i].vertex; {
		case n.waiter == s.request:
			cycleEnd = i
			if !s.sawSlots || s.stuck != nil {
				return cycleEnd
			}
		case n.waiter != nil:
			s.followWaiter(i, n.waiter)
		default:
			for _, child := range s.childrenOf(n.hold) {
				s.visit(dependency{vertex: child, fromIndex: i})
			}
		}
	}
	return cycleEnd
}

// visit adds a dependency to the search, unless its vertex was reached before or cannot be stuck.
func (s *cycleSearch) visit(next dependency) {
	if s.mayBeStuck(next.vertex) && !s.reached[next.vertex] {
		s.reached[next.vertex] = true
		s.visitOrder = append(s.visitOrder, next)
	}
}

func (s *cycleSearch) mayBeStuck(n vertex) bool {
	switch h := n.hold; {
	case s.stuck != nil:
		return s.stuck.vertices[n]
	case h != nil:
		// Any client can release a lease, so its children do not block it.
		return h.session != nil && h.session.Alive() && (len(s.t.holds.children[h.token]) > 0 || s.isNewParent(h))
	default:
		return n.waiter == s.request || s.t.isWaiting(n.waiter)
	}
}

// isNewParent reports whether the request is about to become a child of h.
func (s *cycleSearch) isNewParent(h *hold) bool {
	return !s.queued && s.request.extras().parent == h.token
}

// childrenOf returns the holds and waiters that must end before h is released.
func (s *cycleSearch) childrenOf(h *hold) []vertex {
	if s.scope == scopeAncestors {
		switch i := slices.Index(s.ancestors, h); {
		case i < 0:
			return nil
		case i > 0:
			return []vertex{{hold: s.ancestors[i-1]}}
		}
		return []vertex{{waiter: s.request}}
	}
	if !s.spend(len(s.t.holds.children[h.token])) {
		return nil
	}
	children := s.t.holds.children.sorted(h.token)
	if s.isNewParent(h) {
		children = slices.Insert(children, 0, vertex{waiter: s.request})
	}
	return children
}

// followWaiter visits the vertices that block w.
func (s *cycleSearch) followWaiter(fromIndex int, w *waiter) {
	for _, l := range w.locks {
		if l == nil || !s.spend(1) || (s.stuck != nil && !s.stuck.blocked[waiterOnLock{w, l}]) {
			continue
		}
		visit := func(n vertex) { s.visit(dependency{vertex: n, fromIndex: fromIndex, lock: l}) }
		s.sawSlots = s.sawSlots || w.mode == Slot
		if w.mode == Shared {
			s.followReader(w, l, visit)
		} else {
			s.followWriter(w, l, visit)
		}
		if r := s.request; r.pos < w.pos && (w.mode != Shared || r.mode == Exclusive) && r.waitsFor(l) {
			visit(vertex{waiter: r})
		}
	}
}

// followReader visits the exclusive holder of l and the last writer ahead of w. That writer depends
// on all earlier writers.
func (s *cycleSearch) followReader(w *waiter, l *lock, visit func(vertex)) {
	if l.expanded == nil {
		visit(vertex{hold: l.soleHold})
		return
	}
	if h := l.expanded.holders.first(); h != nil && h.mode == Exclusive {
		visit(vertex{hold: h})
	}
	writer := l.expanded.queue.writerBefore(w.pos)
	for writer != nil && !s.t.isWaiting(writer) && s.spend(1) {
		writer = l.expanded.queue.writerBefore(writer.pos)
	}
	if writer != nil {
		visit(vertex{waiter: writer})
	}
}

// followWriter handles an exclusive or slot request. It visits the holders of l and the waiters in
// scope that are ahead of w, except for those that were already followed.
func (s *cycleSearch) followWriter(w *waiter, l *lock, visit func(vertex)) {
	followedPos, visited := s.followedUpTo[l]
	s.followedUpTo[l] = max(followedPos, w.pos)
	if !visited {
		s.followHolders(l, visit)
	}
	if l.expanded == nil {
		return
	}
	for waiters := range l.expanded.queue.indexedWaiters(s.scope) {
		for pos, earlierWaiter := range waiters.allAfter(followedPos) {
			if pos >= w.pos || !s.spend(1) {
				break
			}
			visit(vertex{waiter: earlierWaiter})
		}
	}
	if s.scope == scopeMultiSlot && w.mode == Slot {
		s.followLowerLimits(w, l, visit)
	}
}

// followHolders visits the holders of l that can be stuck. It iterates over the holders or over
// the candidates in the whole table, whichever are fewer.
func (s *cycleSearch) followHolders(l *lock, visit func(vertex)) {
	if l.expanded == nil {
		visit(vertex{hold: l.soleHold})
		return
	}
	if s.scope == scopeAncestors {
		for _, h := range s.ancestors {
			if s.spend(1) && l.holder(h.token) == h {
				visit(vertex{hold: h})
			}
		}
		return
	}
	candidates := s.parents
	if s.t.findsHoldsByToken() {
		candidates = s.blockedHolds
	}
	holders := l.expanded.holders.len()
	if tokens, ok := candidates(holders); ok {
		for _, token := range tokens {
			if h := l.holder(token); h != nil {
				visit(vertex{hold: h})
			}
		}
	} else if s.spend(holders) {
		for h := range l.expanded.holders.all {
			visit(vertex{hold: h})
		}
	}
}

// parents returns the tokens of the holds that have children or are the parent of the request. It
// returns false unless fewer than limit holds have children.
func (s *cycleSearch) parents(limit int) ([]uint64, bool) {
	children := s.t.holds.children
	if len(children) >= limit || !s.spend(len(children)) {
		return nil, false
	}
	tokens := slices.Sorted(maps.Keys(children))
	if parent := s.request.extras().parent; children[parent] == nil {
		tokens = append(tokens, parent)
	}
	return tokens, true
}

// blockedHolds returns the tokens of the ancestors of all waiters and of the request, in ascending
// order. It returns false if it would have to examine more than limit holds.
func (s *cycleSearch) blockedHolds(limit int) ([]uint64, bool) {
	waiting := s.t.holds.waitingChildren
	if len(waiting) >= limit || s.exhausted {
		return nil, false
	}
	blocked := map[uint64]bool{}
	for _, token := range append(slices.Sorted(maps.Keys(waiting)), s.request.extras().parent) {
		for token != 0 && !blocked[token] {
			if len(blocked) == limit || !s.spend(1) {
				return nil, false
			}
			blocked[token] = true
			token = s.t.holds.parentOf(token)
		}
	}
	return slices.Sorted(maps.Keys(blocked)), true
}

// indexedWaiters iterates over the waiterIndex lists of the queue that are in scope.
func (q *queue) indexedWaiters(sc scope) iter.Seq[*orderedList[waiter]] {
	return func(yield func(*orderedList[waiter]) bool) {
		for l := range q.levels {
			x := l.index
			if x == nil {
				continue
			}
			if (sc >= scopeMultiLock && !yield(&x.multiLock)) || (sc >= scopeMultiSlot && !yield(&x.multiSlot)) {
				return
			}
		}
	}
}

// hasIndexedWaiters reports whether any of the lists of indexedWaiters has a waiter.
func (q *queue) hasIndexedWaiters(sc scope) bool {
	for waiters := range q.indexedWaiters(sc) {
		if waiters.len() > 0 {
			return true
		}
	}
	return false
}

// writerBefore returns the last exclusive waiter ahead of position p, or nil.
func (q *queue) writerBefore(p position) (last *waiter) {
	for l := range q.levels {
		if w := l.writers.before(p); w != nil {
			last = w
		}
	}
	return last
}
