package locktable

import "slices"

// This file implements the behavior of cluster version 1 (the first version of lockd) while the
// table contains obsolete records. A record is obsolete if its session has ended or its deadline
// has passed. Version 1 treats these records as already removed, so every check has to scan the
// holders and waiters of a lock in order to skip them.

// hasObsoleteRecordsV1 reports whether the cluster version is 1 and there may be obsolete records
// to skip. Later versions skip nothing: an obsolete record blocks other requests until it is
// removed.
func (t *Table) hasObsoleteRecordsV1() bool { return t.skipsObsoleteRecords() && t.hasObsolete() }

// scanStartV1 returns the queue position at which processFreed starts to look for waiters to grant.
// A lock is freed when it loses a hold or a waiter.
//
// In cluster version 1, all freed locks are scanned from the same position: that of the frontmost
// waiter that has just been unblocked on any of them. For example, suppose that a waiter requests
// locks A and B and is blocked only on B. If both locks are freed, the waiter is granted during the
// scan of A.
//
// From cluster version 2 on, scanStartV1 returns maxPosition, so the scan of each lock starts at
// that lock's own scanFrom.
func (t *Table) scanStartV1() position {
	startPos := maxPosition
	if t.scansFreedLocksTogether() {
		for _, l := range t.scans.freed {
			if w := l.expanded.queue.atOrAfter(l.expanded.scanFrom); w != nil && l.expanded.admits(w) {
				startPos = min(startPos, w.pos)
			}
		}
	}
	return startPos
}

func (t *Table) tallyHoldersV1(l *lock) (n tally) {
	// Scan from the newest hold. A blocking exclusive hold determines the result, so the scan can
	// stop there.
	for h := l.expanded.holders.last(); h != nil && !n.hasExclusive; h = l.expanded.holders.before(h.token) {
		if t.blocks(h) {
			n.holders++
			n.hasExclusive = h.mode == Exclusive
		} else if h.session != nil {
			n.hasOrphans = true
		}
	}
	return n
}

// tallyAheadV1 returns a tally of the lock's holders and of the waiters ahead of w. If w is nil, it
// counts all waiters.
func (t *Table) tallyAheadV1(l *lock, w *waiter) tally {
	n := t.tallyHolders(l)
	if l.expanded != nil {
		t.tallyWaitersV1(&n, &l.expanded.queue, w)
	}
	return n
}

func (t *Table) tallyWaitersV1(n *tally, q *queue, stopAt *waiter) {
	for x := range q.all {
		if stopAt != nil && x.pos >= stopAt.pos {
			break
		}
		if t.isWaiting(x) {
			n.waiters++
			n.hasWriter = n.hasWriter || x.mode == Exclusive
		} else if !x.session.Alive() {
			n.hasOrphans = true
		}
	}
}

// admitsV1 reports whether the lock admits w, meaning that no holder or earlier waiter of the lock
// blocks w. A nil w means a new request at the end of the queue.
//
// While the lock has records of ended sessions, it admits no request that has a waiter ahead of it.
// Removing those records may unblock that waiter, which must not be overtaken.
func (t *Table) admitsV1(l *lock, w *waiter, mode Mode) bool {
	n := t.tallyHolders(l)
	if !n.admits(l, mode, demand{slots: 1}) {
		return false
	}
	if l.expanded != nil {
		t.tallyWaitersV1(&n, &l.expanded.queue, w)
		t.budget.chargeSteps(n.waiters)
	}
	return n.admits(l, mode, demand{slots: 1}) && (!n.hasOrphans || n.waiters <= 0)
}

// admittedExceptV1 reports whether all locks of the waiter, other than skipLock, admit it under the
// rules of cluster version 1.
func (t *Table) admittedExceptV1(w *waiter, skipLock *lock) bool {
	blocksWaiter := func(l *lock) bool {
		return l != skipLock && (l.expanded.deferredKey != 0 || !t.admitsV1(l, w, w.mode))
	}
	if blocksWaiter(w.locks[w.lastBlocker]) {
		return false
	}
	i := slices.IndexFunc(w.locks, blocksWaiter)
	if i >= 0 {
		w.lastBlocker = uint8(i) // This lock is likely to block the waiter again, so check it first.
	}
	return i < 0
}

func (t *Table) grantWaitersV1(l *lock) {
	n := t.tallyHolders(l)
	if n.hasExclusive || (l.limit > 0 && n.holders >= int(l.limit)) {
		return
	}
	q := &l.expanded.queue
	for w := q.first(); w != nil && !n.hasWriter; w = q.after(w.pos) {
		t.budget.chargeSteps(1)
		if !t.isWaiting(w) {
			continue
		}
		if !n.admits(l, w.mode, demand{slots: 1}) {
			return
		}
		if t.inEmbargo() || !t.hasBudget(grantBudget) {
			t.deferGrants(l, w.pos)
			return
		}
		if t.admittedExceptV1(w, l) {
			t.grantWaiter(w)
			n.holders++
			n.hasExclusive = w.mode == Exclusive
		} else {
			n.waiters++
			n.hasWriter = w.mode == Exclusive
		}
	}
}

// removeObsoleteV1 fires the lock's expired deadlines and then removes the records of ended
// sessions.
func (t *Table) removeObsoleteV1(l *lock, hasDueDeadlines, hasEndedSessions bool) {
	if hasDueDeadlines {
		t.fireLockDeadlinesV1(l)
	}
	if hasEndedSessions && !l.removed {
		t.removeOrphansV1(l)
	}
}

func (t *Table) fireLockDeadlinesV1(l *lock) {
	for t.hasBudget(cleanupBudget) {
		var dueDeadlines []*deadline
		add := func(d *deadline) {
			if d != nil && d.at <= t.clock {
				dueDeadlines = append(dueDeadlines, d)
			}
		}
		if l.soleHold != nil {
			add(l.soleHold.extras().deadline)
		}
		if l.expanded != nil {
			for h := range l.expanded.holders.all {
				add(h.extras().deadline)
			}
			for w := range l.expanded.queue.all {
				add(w.deadline)
			}
		}
		if len(dueDeadlines) == 0 {
			return
		}
		slices.SortFunc(dueDeadlines, (*deadline).compare)
		for _, d := range dueDeadlines {
			if d.inHeap && t.hasBudget(cleanupBudget) {
				t.fire(d)
			}
		}
	}
}

func (t *Table) removeOrphansV1(l *lock) {
	if h := l.soleHold; h != nil && t.hasBudget(cleanupBudget) {
		t.endIfOrphaned(h)
	} else if s := l.expanded; s != nil {
		for h := s.holders.first(); h != nil && t.hasBudget(cleanupBudget); h = s.holders.after(h.token) {
			t.endIfOrphaned(h)
			t.processFreedBatchV1()
		}
		for w := s.queue.first(); w != nil && t.hasBudget(cleanupBudget); w = s.queue.after(w.pos) {
			if !w.session.Alive() {
				t.dropWaiter(w)
				t.processFreedBatchV1()
			}
		}
	}
	t.processFreed()
}

// maxFreedV1 is the number of freed locks at which cluster version 1 processes them early.
const maxFreedV1 = 16

// processFreedBatchV1 calls processFreed once maxFreedV1 locks have been freed, so that the log
// entry being applied stays within its limit on changed records.
//
// Without it, uncounted changes could accumulate. Removing a waiter changes one record but frees
// every lock that the waiter requested. Each of those locks that is now empty changes another
// record, but only when processFreed removes it.
func (t *Table) processFreedBatchV1() {
	if !t.removesEmptyLocksEarly() && len(t.scans.freed) >= maxFreedV1 {
		t.processFreed()
	}
}
