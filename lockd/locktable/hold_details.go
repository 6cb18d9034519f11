package locktable

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// holdDetails contains the hold fields that were added in cluster version 3 or later: slot numbers,
// a parent, a break, a successor and a minimum hold time. Few holds use them, so they are allocated
// separately.
type holdDetails struct {
	count        uint32     // number of slots held in each lock; 0 means 1
	slots        []uint32   // slot numbers from 1, grouped by lock; nil if there is only one
	parent       uint64     // see Acquire.Parent
	broken       *BreakMark // nil unless the hold is being broken
	successor    uint64     // session index of the nominated waiter; 0 if there is none
	successorSeq uint64     // sequence number of the nominated waiter's Acquire

	minUntil   time.Duration // cluster time at which a session hold's minimum passes, or 0
	retainedAs EndReason     // end reason of a retained hold; NotEnded for other holds
}

var emptyHoldDetails holdDetails

func (s *holdDetails) isZero() bool {
	return s.count == 0 && s.slots == nil && s.parent == 0 && s.broken == nil && s.successor == 0 && !s.hasMinimum()
}

// hasMinimum reports whether a field that requires cluster version 5 is set.
func (s *holdDetails) hasMinimum() bool { return s.minUntil != 0 || s.retainedAs != NotEnded }

// details returns the details of the hold, or their zero values if it has none. The result must not
// be modified.
func (h *hold) details() *holdDetails {
	if h.extra == nil || h.extra.details == nil {
		return &emptyHoldDetails
	}
	return h.extra.details
}

// mutableDetails returns the details of the hold for modification, allocating them if necessary.
func (h *hold) mutableDetails() *holdDetails {
	if h.extra == nil {
		h.extra = &holdExtra{}
	}
	if h.extra.details == nil {
		h.extra.details = &holdDetails{}
	}
	return h.extra.details
}

// width returns the number of slots that the hold has in each of its locks.
func (h *hold) width() int { return int(max(h.details().count, 1)) }

// width returns the number of slots that the wait requests in each of its locks.
func (w *wait) width() int { return int(max(w.count, 1)) }

// index returns the index of the entry that queued the wait.
func (w *wait) index() uint64 { return indexOf(w.pos) }

// clearHolderState clears the details that apply only while a hold has a holder. The hold keeps its
// slots.
func (t *Table) clearHolderState(h *hold) {
	s := h.extra.details
	if s == nil {
		return
	}
	t.children.remove(s.parent, node{hold: h})
	delete(t.broken, h.token)
	s.parent, s.broken, s.successor, s.successorSeq = 0, nil, 0, 0
	s.minUntil, s.retainedAs = 0, NotEnded
}

// newHoldDetails returns the details for a new hold, or nil if it needs none.
func newHoldDetails(count uint32, parent uint64) *holdDetails {
	if count <= 1 && parent == 0 {
		return nil
	}
	return &holdDetails{count: count, parent: parent}
}

// childIndex maps the token of a hold to the holds and waits that name it as their parent. See
// Acquire.Parent.
type childIndex map[uint64]map[node]struct{}

func (c childIndex) add(parent uint64, n node) {
	if parent == 0 {
		return
	}
	if c[parent] == nil {
		c[parent] = make(map[node]struct{})
	}
	c[parent][n] = struct{}{}
}

func (c childIndex) remove(parent uint64, n node) {
	delete(c[parent], n)
	if len(c[parent]) == 0 {
		delete(c, parent)
	}
}

// sorted returns the children of a hold in the order of their creation.
func (c childIndex) sorted(parent uint64) []node {
	return slices.SortedFunc(maps.Keys(c[parent]), func(a, b node) int {
		indexA, tokenA := a.creationOrder()
		indexB, tokenB := b.creationOrder()
		return cmp.Or(cmp.Compare(indexA, indexB), cmp.Compare(tokenA, tokenB))
	})
}

func (n node) creationOrder() (index, token uint64) {
	if n.hold != nil {
		return n.hold.index, n.hold.token
	}
	return n.wait.index(), 0
}
