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
	limit        uint32     // own limit; 0 if the hold has the limit of its locks
	slots        []uint32   // slot numbers from 1, grouped by lock; nil if there is only one
	parent       uint64     // see Acquire.Parent
	breakMark    *BreakMark // nil unless the hold is being broken
	successor    uint64     // session index of the nominated waiter; 0 if there is none
	successorSeq uint64     // sequence number of the nominated waiter's Acquire

	// minHoldEnd is the cluster time at which a session hold's minimum hold time passes, or 0.
	minHoldEnd time.Duration
	// retryFailed suspends the minimum hold time until the holder reports a success; see standby.go.
	retryFailed bool
	// retainedReason is the end reason of a hold that is retained for its minimum hold time or
	// after a delayed release. It is NotEnded for other holds.
	retainedReason EndReason
	// workEnd describes how the work under a retained hold ended. It is nil for other holds, and
	// below cluster version 7.
	workEnd *WorkEnd
	// claim is set until the work of a run has ended.
	claim *claim

	member *member    // nil unless the hold is a membership of a pool
	item   *itemGrant // nil unless a pool has granted the hold
}

var emptyHoldDetails holdDetails

func (d *holdDetails) isZero() bool {
	return d.count == 0 && d.limit == 0 && d.slots == nil && d.parent == 0 && d.breakMark == nil &&
		d.successor == 0 && !d.hasMinHold() && d.claim == nil
}

// hasMinHold reports whether the hold has a minimum hold time or is being retained for one. Such a
// hold requires cluster version 5.
func (d *holdDetails) hasMinHold() bool { return d.minHoldEnd != 0 || d.retainedReason != NotEnded }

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

// slotCount returns the number of slots that the hold has in each of its locks.
func (h *hold) slotCount() int { return int(max(h.details().count, 1)) }

// slotCount returns the number of slots that the waiter has requested in each of its locks.
func (w *waiter) slotCount() int { return int(max(w.count, 1)) }

// index returns the index of the entry that queued the waiter.
func (w *waiter) index() uint64 { return indexOf(w.pos) }

// newHoldDetails returns the details for a new hold, or nil if it needs none.
func newHoldDetails(count, limit uint32, parent uint64, c *claim) *holdDetails {
	if count <= 1 && limit == 0 && parent == 0 && c == nil {
		return nil
	}
	return &holdDetails{count: count, limit: limit, parent: parent, claim: c}
}

// childIndex maps the token of a hold to the holds and waiters that name it as their parent. See
// Acquire.Parent.
type childIndex map[uint64]map[vertex]struct{}

func (c childIndex) add(parent uint64, v vertex) {
	if parent == 0 {
		return
	}
	if c[parent] == nil {
		c[parent] = make(map[vertex]struct{})
	}
	c[parent][v] = struct{}{}
}

func (c childIndex) remove(parent uint64, v vertex) {
	delete(c[parent], v)
	if len(c[parent]) == 0 {
		delete(c, parent)
	}
}

// sorted returns the children of a hold in the order of their creation.
func (c childIndex) sorted(parent uint64) []vertex {
	return slices.SortedFunc(maps.Keys(c[parent]), func(a, b vertex) int {
		indexA, tokenA := a.creationOrder()
		indexB, tokenB := b.creationOrder()
		return cmp.Or(cmp.Compare(indexA, indexB), cmp.Compare(tokenA, tokenB))
	})
}

func (v vertex) creationOrder() (index, token uint64) {
	if v.hold != nil {
		return v.hold.index, v.hold.token
	}
	return v.waiter.index(), 0
}
