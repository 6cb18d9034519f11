package locktable

import "slices"

// This file has the parts of deadlock detection that start at the parent of a request, from cluster
// version 9 on. They settle the usual cases without examining the holders of the requested locks,
// of which there can be many.

// maxDependentSteps is the maximum number of steps of a dependentSearch.
const maxDependentSteps = 256

// dependentSearch follows dependencies backward, from a hold to the holds and waiters that depend
// on it. A waiter for one lock without a parent is skipped, because only the waiters behind it
// depend on it.
type dependentSearch struct {
	t     *Table
	steps int
	locks []*lock // the locks whose queues have been followed
}

// mayDelayRequestedLocks reports whether a lock in t.requestedLocks may depend on the hold with
// this token. If none does, a child of that hold that overtakes no waiter cannot close a cycle.
func (t *Table) mayDelayRequestedLocks(token uint64) bool {
	s := dependentSearch{t: t}
	mayDelay := s.followHold(token)
	t.budget.chargeSteps(s.steps)
	return mayDelay
}

// followHold reports whether the search reaches a requested lock or its limit from a hold.
func (s *dependentSearch) followHold(token uint64) bool {
	h := s.t.holds.ofSessions.get(token)
	if h == nil {
		return false
	}
	for l := range h.locks {
		if s.followLock(l) {
			return true
		}
	}
	return s.followHold(h.details().parent)
}

// followLock is like followHold, for the waiters of a lock.
func (s *dependentSearch) followLock(l *lock) bool {
	s.steps++
	if s.steps > maxDependentSteps || slices.Contains(s.t.requestedLocks, l) {
		return true
	}
	if l.expanded == nil || l.expanded.queue.len() == 0 || slices.Contains(s.locks, l) {
		return false
	}
	s.locks = append(s.locks, l)
	for level := range l.expanded.queue.levels {
		if x := level.index; x != nil && (s.followWaiters(&x.multiLock) || s.followWaiters(&x.nested)) {
			return true
		}
	}
	return false
}

func (s *dependentSearch) followWaiters(waiters *orderedList[waiter]) bool {
	for w := range waiters.all {
		if slices.ContainsFunc(w.locks, s.followLock) || s.followHold(w.extras().parent) {
			return true
		}
	}
	return false
}

// ancestorsOf returns the session hold with this token, its parent and so on, at most maxParentScan
// holds.
func (t *Table) ancestorsOf(token uint64) (holds []*hold) {
	for h := t.holds.ofSessions.get(token); h != nil && len(holds) < maxParentScan; {
		holds = append(holds, h)
		h = t.holds.ofSessions.get(h.details().parent)
	}
	return holds
}
