package locktable

import (
	"cmp"
	"slices"
)

// This file determines the size of a semaphore whose requests specify different limits, which
// requires cluster version 9.
//
// A lock has the limit of the request that created it. A hold or waiter with another limit stores
// that as its own limit. A request is admitted only if the slots in use, those requested ahead of
// it and its own fit the lowest limit among the holders, the waiters ahead of it and itself. A
// waiter that is not admitted therefore blocks all waiters behind it, and no waiter starves. A
// limit from SetSlots overrides all others.

// limitSet summarizes the limits of some holds and waiters of one lock. The zero value is empty.
type limitSet struct {
	lowestOwn    uint32 // lowest own limit, or 0 if there is none
	hasLockLimit bool   // a record has the limit of its lock
}

// limitOf returns the set for one record with the given own limit, which is 0 if it has none.
func limitOf(own uint32) limitSet { return limitSet{lowestOwn: own, hasLockLimit: own == 0} }

func (s limitSet) union(other limitSet) limitSet {
	if s.lowestOwn == 0 || (other.lowestOwn != 0 && other.lowestOwn < s.lowestOwn) {
		s.lowestOwn = other.lowestOwn
	}
	s.hasLockLimit = s.hasLockLimit || other.hasLockLimit
	return s
}

// isOverridden reports whether the limit of the lock is from SetSlots.
func (l *lock) isOverridden() bool { return l.fixed || l.fixedUntilIdle }

// lowestLimit returns the limit that applies to the given records together.
func (l *lock) lowestLimit(s limitSet) uint32 {
	switch {
	case s.lowestOwn == 0 || l.isOverridden():
		return l.limit
	case s.hasLockLimit:
		return min(s.lowestOwn, l.limit)
	}
	return s.lowestOwn
}

// limits returns the limits of all holders and waiters of the lock.
func (l *lock) limits() limitSet {
	s := l.expanded
	if s == nil || l.limit == 0 {
		return limitSet{}
	}
	return s.holderLimits().union(s.queue.demandBefore(maxPosition).limits)
}

// ownLimit returns the own limit of a request for t.requestedLocks, or 0 if each of those locks has
// the request's limit or overrides it.
func (t *Table) ownLimit(a *Acquire) uint32 {
	differs := func(l *lock) bool { return l != nil && l.limit != a.Limit && !l.isOverridden() }
	if slices.ContainsFunc(t.requestedLocks, differs) {
		return a.Limit
	}
	return 0
}

// limitCounts has the number of holders for each own limit, in ascending order of limit.
type limitCounts []limitCount

type limitCount struct{ limit, holders uint32 }

func (c limitCounts) search(limit uint32) (index int, found bool) {
	return slices.BinarySearchFunc(c, limit, func(x limitCount, n uint32) int { return cmp.Compare(x.limit, n) })
}

func (c *limitCounts) add(limit uint32) {
	i, found := c.search(limit)
	if !found {
		*c = slices.Insert(*c, i, limitCount{limit: limit})
	}
	(*c)[i].holders++
}

func (c *limitCounts) remove(limit uint32) {
	i, _ := c.search(limit)
	(*c)[i].holders--
	if (*c)[i].holders == 0 {
		*c = slices.Delete(*c, i, i+1)
	}
}

// holderLimits returns the limits of the holders of a semaphore.
func (s *expandedState) holderLimits() (set limitSet) {
	if s.slots == nil {
		return set
	}
	if len(s.slots.ownLimits) > 0 {
		set.lowestOwn = s.slots.ownLimits[0].limit
	}
	set.hasLockLimit = s.slots.withLockLimit > 0
	return set
}
