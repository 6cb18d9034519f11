package locktable

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// steering has the fields that few holds use: slot numbers, a parent, a break, a successor and a
// minimum hold time.
type steering struct {
	count     uint32     // of slots that it has of each lock; 0 is 1
	slots     []uint32   // their numbers, lock after lock, if there are several
	parent    uint64     // see Acquire.Parent
	broken    *BreakMark // nil: nobody has broken it
	successor uint64     // opening index of the session of the waiter that is to have the locks next; 0 = nobody was nominated
	waiter    uint64     // seq of its Acquire

	minUntil   time.Duration // cluster time at which the minimum of a session hold passes; 0 means none
	retainedAs How           // how a retained hold ended; NotEnded if the hold is not retained
}

var noSteering steering

func (s *steering) isZero() bool {
	return s.count == 0 && s.slots == nil && s.parent == 0 && s.broken == nil && s.successor == 0 && !s.hasMinimum()
}

// hasMinimum reports whether a field that requires cluster version 5 is set.
func (s *steering) hasMinimum() bool { return s.minUntil != 0 || s.retainedAs != NotEnded }

// steered returns what there is, to be read.
func (h *hold) steered() *steering {
	if h.extra == nil || h.extra.steering == nil {
		return &noSteering
	}
	return h.extra.steering
}

// steer returns it to be changed.
func (h *hold) steer() *steering {
	if h.extra == nil {
		h.extra = &extra{}
	}
	if h.extra.steering == nil {
		h.extra.steering = &steering{}
	}
	return h.extra.steering
}

// width returns how many slots a hold has of each of its locks.
func (h *hold) width() int { return int(max(h.steered().count, 1)) }

// width returns how many slots a wait wants of each of its locks.
func (w *wait) width() int { return int(max(w.count, 1)) }

// index returns the entry that queued the wait.
func (w *wait) index() uint64 { return indexOf(w.place) }

// unsteer clears the state that only applies while a hold has a holder. The hold keeps its slots.
func (t *Table) unsteer(h *hold) {
	s := h.extra.steering
	if s == nil {
		return
	}
	t.children.remove(s.parent, node{hold: h})
	delete(t.broken, h.token)
	s.parent, s.broken, s.successor, s.waiter = 0, nil, 0, 0
	s.minUntil, s.retainedAs = 0, NotEnded
}

// newSteering returns what a request asks for its hold, nil if that is nothing.
func newSteering(count uint32, parent uint64) *steering {
	if count <= 1 && parent == 0 {
		return nil
	}
	return &steering{count: count, parent: parent}
}

// children knows what was asked for under each hold, by its token: see Acquire.Parent.
type children map[uint64]map[node]struct{}

func (c children) add(parent uint64, n node) {
	if parent == 0 {
		return
	}
	if c[parent] == nil {
		c[parent] = make(map[node]struct{})
	}
	c[parent][n] = struct{}{}
}

func (c children) remove(parent uint64, n node) {
	delete(c[parent], n)
	if len(c[parent]) == 0 {
		delete(c, parent)
	}
}

// of returns them in the order in which they came to be.
func (c children) of(parent uint64) []node {
	return slices.SortedFunc(maps.Keys(c[parent]), func(a, b node) int {
		i, t := a.born()
		j, u := b.born()
		return cmp.Or(cmp.Compare(i, j), cmp.Compare(t, u))
	})
}

func (n node) born() (index, token uint64) {
	if n.hold != nil {
		return n.hold.index, n.hold.token
	}
	return n.wait.index(), 0
}
