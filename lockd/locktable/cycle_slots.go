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
			n.holders, n.hasExclusive = n.holders+h.slotCount(), n.hasExclusive || h.mode == Exclusive
			tallies[l] = n
		}
	}
	for _, w := range waiters {
		if !s.spend(len(w.locks)) {
			return
		}
		stuck := false
		for _, l := range w.locks {
			blocked := l != nil && !tallies[l].admits(w.mode, l.limit, w.slotCount())
			set.blocked[waiterOnLock{w, l}], stuck = blocked, stuck || blocked
		}
		set.vertices[vertex{waiter: w}] = stuck
		if !stuck {
			continue
		}
		for _, l := range w.locks {
			n := tallies[l]
			n.waiters, n.hasWriter = n.waiters+w.slotCount(), n.hasWriter || w.mode == Exclusive
			tallies[l] = n
		}
	}
}
