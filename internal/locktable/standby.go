package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// This file implements Options.RetryFailed as cluster version 8 defines it, for stored logs and for
// the requests that are in progress during an upgrade. From version 9 on, see claim.go.
//
// A waiter with that option is a standby. It waits for one exclusive lock. When an exclusive holder
// succeeds, the lock records the index of that entry, which makes all earlier standbys obsolete at
// once. They are then removed within the budgets of this entry and later ones, before any grant.

// hasSucceeded reports whether l, which may be nil, is retained after a success.
func (t *Table) hasSucceeded(l *lock) bool {
	if l == nil {
		return false
	}
	h := l.firstHolder()
	return h != nil && h.mode == Exclusive && t.isValid(h) && h.details().workEnd.isSuccess()
}

// isSuccess reports whether e, which may be nil, has the outcome Succeeded.
func (e *WorkEnd) isSuccess() bool { return e != nil && e.Result.Outcome == locktypes.Succeeded }

// isSkipped reports whether a queued waiter is a standby whose work has been done.
func (w *waiter) isSkipped() bool {
	return w.extras().retryFailed && w.index() < w.locks[0].expanded.skipBefore
}

// remainingMinHold returns the minimum hold time of a waiter that is granted now. That of a standby
// counts from its request, so that a late retry does not suppress the job's next scheduled run.
func (t *Table) remainingMinHold(w *waiter) time.Duration {
	x := w.extras()
	if !x.retryFailed {
		return x.minHold
	}
	return max(x.minHold-(t.clock-w.since), 0)
}

// skipStandbys makes the standbys of l obsolete. The caller must call processFreed.
func (t *Table) skipStandbys(l *lock) {
	if s := l.expanded; s != nil && s.standbys != nil {
		t.markForScan(l)
		s.skipBefore = t.entry.index
		t.touch(s)
	}
}

// removeSkipped removes the obsolete standbys of a lock, and reports whether the entry's budget was
// sufficient.
func (t *Table) removeSkipped(s *expandedState) bool {
	for s.standbys != nil && s.standbys.first().isSkipped() {
		if !t.hasBudget(grantBudget) {
			return false
		}
		t.dropObsoleteWaiter(s.standbys.first())
	}
	s.skipBefore = 0
	t.touch(s)
	return true
}

func (s *expandedState) removeStandby(w *waiter) {
	s.standbys.remove(w.index())
	if s.standbys.len() == 0 {
		s.standbys = nil
	}
}
