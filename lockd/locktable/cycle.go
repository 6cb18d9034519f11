package locktable

import (
	"iter"
	"maps"
	"slices"
)

// This file implements deadlock detection from cluster version 5 on. See deadlock.go for the
// definition of a deadlock and for the search of earlier versions.
//
// The search does not depend on the length of a queue. A waiter for one slot or one lock depends
// only on nodes that the conflicting waiters behind it depend on too, so the search skips it. It
// also skips holds without children, which can always be released. Any part of the dependency graph
// contains only real deadlocks, so the search starts with the smallest part and widens it as
// needed.
//
// All work counts toward Cost.Steps. A search that exceeds its budget reports no deadlock.

const (
	// maxSearchSteps is the step count of the entry at which a search stops. The rest of
	// MaxEntrySteps is reserved for the command.
	maxSearchSteps = MaxEntrySteps - 4*MaxNames

	// maxParentScan is how many of a session's newest holds are checked to avoid a search.
	maxParentScan = 16
)

// scope selects the waiters that a search follows.
type scope uint8

const (
	scopeHolders scope = iota // children of holds, and the last writer ahead of a reader
	scopeMulti                // also waiters for several locks
	scopeWide                 // also waiters for several slots, which matter only for counting slots
)

// cycleSearch determines whether a request depends on itself.
type cycleSearch struct {
	t       *Table
	request *wait
	queued  bool // the request is already in its queues

	scope     scope
	exhausted bool // the step budget is used up
	sawSlots  bool // the search followed a dependency on a semaphore
	reached   map[node]bool
	order     []dependency
	// visited records for each lock the queue position up to which its holders and waiters were
	// followed.
	visited map[*lock]position
	stuck   *stuckSet // restricts the search if not nil
}

// findLimitCycle returns a deadlock cycle that includes one of the lock's waiters with the current
// number of slots, or nil. A cycle can enter the queue only at a waiter with a parent or with other
// locks.
func (t *Table) findLimitCycle(l *lock) []DeadlockStep {
	if len(t.children) == 0 {
		return nil
	}
	s := cycleSearch{t: t, queued: true}
	for w := range l.shared.queue.all {
		if !s.spend(1) {
			break
		}
		if !t.isWaiting(w) || w.extras().parent == 0 && len(w.locks) == 1 {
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
	if s.exhausted = s.exhausted || s.t.cost.Steps+n > maxSearchSteps; s.exhausted {
		return false
	}
	s.t.cost.Steps += n
	return true
}

// find returns the cycle through the request, or nil.
func (s *cycleSearch) find() []DeadlockStep {
	for s.scope = scopeHolders; s.scope <= scopeWide && !s.exhausted; s.scope++ {
		s.stuck = nil
		last := s.search()
		if last < 0 && s.scope == scopeMulti {
			break // Waiters for several slots lead to no further nodes.
		}
		if last >= 0 && s.sawSlots {
			// A cycle through slots is a deadlock only if no other holder can free enough of them.
			if s.stuck = s.findStuck(); s.stuck == nil {
				continue
			}
			last = s.search()
		}
		if last >= 0 {
			return cycleThrough(s.request, s.order, last)
		}
	}
	return nil
}

// search follows dependencies breadth first. It returns the index in s.order of the dependency that
// leads back to the request, or -1.
func (s *cycleSearch) search() int {
	s.reached, s.order, s.visited, s.sawSlots = map[node]bool{}, nil, map[*lock]position{}, false
	found := -1
	s.followWait(-1, s.request)
	for i := 0; i < len(s.order) && !s.exhausted; i++ {
		switch n := s.order[i].node; {
		case n.wait == s.request:
			if found = i; !s.sawSlots || s.stuck != nil {
				return found
			}
		case n.wait != nil:
			s.followWait(i, n.wait)
		default:
			for _, child := range s.childrenOf(n.hold) {
				s.reach(dependency{node: child, from: i})
			}
		}
	}
	return found
}

// reach adds a dependency to the search unless its node was reached before or cannot be stuck.
func (s *cycleSearch) reach(next dependency) {
	if s.mayBeStuck(next.node) && !s.reached[next.node] {
		s.reached[next.node] = true
		s.order = append(s.order, next)
	}
}

func (s *cycleSearch) mayBeStuck(n node) bool {
	switch h := n.hold; {
	case s.stuck != nil:
		return s.stuck.nodes[n]
	case h != nil:
		// Any client can release a lease, so its children do not block it.
		return h.session != nil && h.session.Alive() && (len(s.t.children[h.token]) > 0 || s.isNewParent(h))
	default:
		return n.wait == s.request || s.t.isWaiting(n.wait)
	}
}

// isNewParent reports whether the request is about to become a child of h.
func (s *cycleSearch) isNewParent(h *hold) bool {
	return !s.queued && s.request.extras().parent == h.token
}

// childrenOf returns the holds and waits that must end before h is released.
func (s *cycleSearch) childrenOf(h *hold) []node {
	if !s.spend(len(s.t.children[h.token])) {
		return nil
	}
	children := s.t.children.sorted(h.token)
	if s.isNewParent(h) {
		children = slices.Insert(children, 0, node{wait: s.request})
	}
	return children
}

// followWait reaches the nodes that block w.
func (s *cycleSearch) followWait(from int, w *wait) {
	for _, l := range w.locks {
		if l == nil || !s.spend(1) || s.stuck != nil && !s.stuck.blocked[waitOnLock{w, l}] {
			continue
		}
		reach := func(n node) { s.reach(dependency{node: n, from: from, lock: l}) }
		s.sawSlots = s.sawSlots || w.mode == Slot
		if w.mode == Shared {
			s.followReader(w, l, reach)
		} else {
			s.followWriter(w, l, reach)
		}
		if r := s.request; r.pos < w.pos && (w.mode != Shared || r.mode == Exclusive) && r.waitsFor(l) {
			reach(node{wait: r})
		}
	}
}

// followReader reaches the exclusive holder of l and the last writer ahead of w. That writer
// depends on all earlier ones.
func (s *cycleSearch) followReader(w *wait, l *lock, reach func(node)) {
	if l.shared == nil {
		reach(node{hold: l.sole})
		return
	}
	if h := l.shared.holders.first(); h != nil && h.mode == Exclusive {
		reach(node{hold: h})
	}
	writer := l.shared.queue.writerBefore(w.pos)
	for writer != nil && !s.t.isWaiting(writer) && s.spend(1) {
		writer = l.shared.queue.writerBefore(writer.pos)
	}
	if writer != nil {
		reach(node{wait: writer})
	}
}

// followWriter handles an exclusive or slot request. It reaches the holders of l and the waiters in
// scope that are ahead of w, except for those that were already followed.
func (s *cycleSearch) followWriter(w *wait, l *lock, reach func(node)) {
	done, visited := s.visited[l]
	s.visited[l] = max(done, w.pos)
	if !visited {
		s.followHolders(l, reach)
	}
	if l.shared == nil {
		return
	}
	for waiters := range l.shared.queue.indexed(s.scope) {
		for pos, ahead := range waiters.allAfter(done) {
			if pos >= w.pos || !s.spend(1) {
				break
			}
			reach(node{wait: ahead})
		}
	}
}

// followHolders reaches the holders of l that have children. It iterates over the holders or over
// all parents in the table, whichever are fewer.
func (s *cycleSearch) followHolders(l *lock, reach func(node)) {
	if l.shared == nil {
		reach(node{hold: l.sole})
		return
	}
	holders, parents := l.shared.holders.len(), len(s.t.children)
	if !s.spend(min(holders, parents)) {
		return
	}
	if holders <= parents {
		for h := range l.shared.holders.all {
			reach(node{hold: h})
		}
		return
	}
	for _, token := range append(slices.Sorted(maps.Keys(s.t.children)), s.request.extras().parent) {
		if h := l.holder(token); h != nil {
			reach(node{hold: h})
		}
	}
}

// indexed iterates over the waitIndex lists of the queue that are in scope.
func (q *queue) indexed(sc scope) iter.Seq[*orderedList[wait]] {
	return func(yield func(*orderedList[wait]) bool) {
		for l := range q.levels {
			if x := l.index; x != nil && (sc >= scopeMulti && !yield(&x.multi) || sc >= scopeWide && !yield(&x.wide)) {
				return
			}
		}
	}
}

// writerBefore returns the last exclusive waiter ahead of position p, or nil.
func (q *queue) writerBefore(p position) (last *wait) {
	for l := range q.levels {
		if w := l.writers.previous(p); w != nil {
			last = w
		}
	}
	return last
}
