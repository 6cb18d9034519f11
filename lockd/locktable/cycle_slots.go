package locktable

import (
	"cmp"
	"slices"
)

// stuckSet contains the nodes that cannot proceed regardless of the progress of other nodes.
type stuckSet struct {
	nodes   map[node]bool
	blocked map[waitOnLock]bool // the locks on which a wait is blocked by stuck nodes
}

// waitOnLock identifies a wait in the queue of one of its locks.
type waitOnLock struct {
	wait *wait
	lock *lock
}

// findStuck returns the reached nodes that are stuck, or nil if the request is not one of them. It
// starts with all holds stuck and removes those that can be released until nothing changes.
func (s *cycleSearch) findStuck() *stuckSet {
	set := &stuckSet{nodes: map[node]bool{}, blocked: map[waitOnLock]bool{}}
	var holds []*hold
	var waits []*wait
	for _, d := range slices.Backward(s.order) { // This tends to visit children before parents.
		if set.nodes[d.node] = true; d.hold != nil {
			holds = append(holds, d.hold)
		} else {
			waits = append(waits, d.wait)
		}
	}
	slices.SortFunc(waits, func(a, b *wait) int { return cmp.Compare(a.pos, b.pos) })
	for {
		s.markWaits(set, holds, waits)
		if s.exhausted || !set.nodes[node{wait: s.request}] {
			return nil
		}
		before := len(holds)
		holds = slices.DeleteFunc(holds, func(h *hold) bool {
			stuck := slices.ContainsFunc(s.childrenOf(h), func(child node) bool { return set.nodes[child] })
			set.nodes[node{hold: h}] = stuck
			return !stuck
		})
		if len(holds) == before {
			return set
		}
	}
}

// markWaits determines which waits are stuck, assuming that exactly the given holds are stuck. A
// wait depends only on holds and on earlier waits, so one pass in queue order is enough.
func (s *cycleSearch) markWaits(set *stuckSet, holds []*hold, waits []*wait) {
	tallies := map[*lock]tally{}
	for _, h := range holds {
		if !s.spend(1 + len(h.extras().rest)) {
			return
		}
		for l := range h.locks {
			n := tallies[l]
			n.holders, n.exclusive = n.holders+h.width(), n.exclusive || h.mode == Exclusive
			tallies[l] = n
		}
	}
	for _, w := range waits {
		if !s.spend(len(w.locks)) {
			return
		}
		stuck := false
		for _, l := range w.locks {
			blocked := l != nil && !tallies[l].admits(w.mode, l.limit, w.width())
			set.blocked[waitOnLock{w, l}], stuck = blocked, stuck || blocked
		}
		if set.nodes[node{wait: w}] = stuck; !stuck {
			continue
		}
		for _, l := range w.locks {
			n := tallies[l]
			n.ahead, n.writers = n.ahead+w.width(), n.writers || w.mode == Exclusive
			tallies[l] = n
		}
	}
}
