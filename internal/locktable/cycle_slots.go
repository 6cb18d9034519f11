package locktable

import (
	"cmp"
	"slices"
)

// stuckSet contains the holds and waiters that can never proceed, even if all others do.
type stuckSet struct {
	vertices map[vertex]bool
	blocked  map[waiterOnLock]bool // the locks on which a waiter is blocked by stuck vertices
}

// waiterOnLock identifies a waiter in the queue of one of its locks.
type waiterOnLock struct {
	waiter *waiter
	lock   *lock
}

// findStuck returns the reached vertices that are stuck, or nil if the request is not one of them.
// It first assumes that all holds are stuck. It then repeatedly removes the holds that can be
// released, until nothing changes.
func (s *cycleSearch) findStuck() *stuckSet {
	set := &stuckSet{vertices: map[vertex]bool{}, blocked: map[waiterOnLock]bool{}}
	var holds []*hold
	var waiters []*waiter
	for _, d := range slices.Backward(s.visitOrder) { // This tends to visit children before parents.
		set.vertices[d.vertex] = true
		if d.hold != nil {
			holds = append(holds, d.hold)
		} else {
			waiters = append(waiters, d.waiter)
		}
	}
	slices.SortFunc(waiters, func(a, b *waiter) int { return cmp.Compare(a.pos, b.pos) })
	for {
		s.markWaiters(set, holds, waiters)
		if s.exhausted || !set.vertices[vertex{waiter: s.request}] {
			return nil
		}
		oldLen := len(holds)
		holds = slices.DeleteFunc(holds, func(h *hold) bool {
			stuck := slices.ContainsFunc(s.childrenOf(h), func(child vertex) bool { return set.vertices[child] })
			set.vertices[vertex{hold: h}] = stuck
			return !stuck
		})
		if len(holds) == oldLen {
			return set
		}
	}
}

// markWaiters determines which waiters are stuck, assuming that exactly the given holds are stuck.
// A waiter depends only on holds and on earlier waiters, so one pass in queue order is enough.
func (s *cycleSearch) markWaiters(set *stuckSet, holds []*hold, waiters []*waiter) {
	tallies := map[*lock]tally{}
	for _, h := range holds {
		if !s.spend(1 + len(h.extras().otherLocks)) {
			return
		}
		for l := range h.locks {
			n := tallies[l]
			n.addHold(h)
			tallies[l] = n
		}
	}
	for _, w := range waiters {
		if !s.spend(len(w.locks)) {
			return
		}
		stuck := false
		for _, l := range w.locks {
			blocked := l != nil && !tallies[l].admits(l, w.mode, w.demand())
			set.blocked[waiterOnLock{w, l}], stuck = blocked, stuck || blocked
		}
		set.vertices[vertex{waiter: w}] = stuck
		if !stuck {
			continue
		}
		for _, l := range w.locks {
			n := tallies[l]
			n.addWaiters(w.demand())
			n.hasWriter = n.hasWriter || w.mode == Exclusive
			tallies[l] = n
		}
	}
}

// willGetSlots reports whether the request is for semaphores that have enough slots for it and for
// each waiter, even if no holder that can be stuck is ever released. This spares the search the
// children of those holders, which can be many.
func (s *cycleSearch) willGetSlots() bool {
	r := s.request
	if r.mode != Slot {
		return false
	}
	for _, l := range r.locks {
		if l == nil || l.expanded == nil {
			continue
		}
		if l.expanded.queue.hasIndexedWaiters(scopeMultiSlot) {
			return false
		}
		n := tally{limits: l.limits()}
		s.followHolders(l, func(v vertex) {
			if s.mayBeStuck(v) {
				n.addHold(v.hold)
			}
		})
		if !n.admits(l, Slot, r.demand()) {
			return false
		}
	}
	return true
}

// followLowerLimits visits the waiters ahead of w that have a lower limit than w. They can be
// stuck, and block w, although the slots suffice for w. The first one with the lowest limit stands
// for all of them, unless waiters for several locks reserve slots in between.
func (s *cycleSearch) followLowerLimits(w *waiter, l *lock, visit func(vertex)) {
	q := &l.expanded.queue
	ahead, limit := q.demandBefore(w.pos), l.lowestLimit(w.demand().limits)
	lowest := l.lowestLimit(ahead.limits)
	if ahead.slots == 0 || lowest >= limit {
		return
	}
	first := q.firstReaching(func(d demand) bool { return d.slots > 0 && l.lowestLimit(d.limits) <= lowest })
	overtaken := len(s.request.locks) > 1 && s.request.pos < w.pos
	if s.t.isWaiting(first) && !overtaken && !q.hasIndexedWaiters(scopeMultiLock) {
		visit(vertex{waiter: first})
		return
	}
	for earlier := range q.all {
		if earlier.pos >= w.pos || !s.spend(1) {
			break
		}
		if l.lowestLimit(earlier.demand().limits) < limit {
			visit(vertex{waiter: earlier})
		}
	}
}
