package locktable

import "slices"

// This file implements the behavior of cluster version 1 (the first version of lockd) while the
// table contains obsolete records. A record is obsolete if its session has ended or its deadline
// has passed. Version 1 treats these records as already removed, so every check has to scan the
// holders and waiters of a lock in order to skip them.

// hasObsoleteV1 reports whether the cluster version is 1 and there may be obsolete records to skip.
// From cluster version 2 on, a record counts until it is removed.
func (t *Table) hasObsoleteV1() bool { return t.version == VersionFirst && t.hasObsolete() }

// scanStartV1 returns the queue position from which to scan the waiters of all freed locks. In
// cluster version 1, this is the lowest position of a waiter that any freed lock now admits. A
// waiter for several freed locks is therefore granted during the scan of the first one, even if
// only a later one was blocking it.
//
// From cluster version 2 on, scanStartV1 returns maxPosition, so each lock starts at its own
// scanFrom.
func (t *Table) scanStartV1() position {
	first := maxPosition
	if t.version == VersionFirst {
		for _, l := range t.freedLocks {
			if w := l.shared.queue.atOrAfter(l.shared.scanFrom); w != nil && l.shared.admits(w) {
				first = min(first, w.pos)
			}
		}
	}
	return first
}

func (t *Table) tallyHoldersV1(l *lock) (n tally) {
	// Scan from the newest hold. A blocking exclusive hold determines the result, so the scan can
	// stop there.
	for h := l.shared.holders.last(); h != nil && !n.hasExclusive; h = l.shared.holders.previous(h.token) {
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
	if l.shared != nil {
		t.tallyWaitersV1(&n, &l.shared.queue, w)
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

// admitsV1 reports whether the lock can grant w, or a new request if w is nil. If the removal of an
// ended session's records will unblock a waiter, the requests behind that waiter are not admitted.
func (t *Table) admitsV1(l *lock, w *waiter, mode Mode, limit uint32) bool {
	n := t.tallyHolders(l)
	if !n.admits(mode, limit, 1) {
		return false
	}
	if l.shared != nil {
		t.tallyWaitersV1(&n, &l.shared.queue, w)
		t.cost.Steps += n.waiters
	}
	return n.admits(mode, limit, 1) && (!n.hasOrphans || n.waiters <= 0)
}

// admittedExceptV1 is the version 1 counterpart of admittedExcept.
func (t *Table) admittedExceptV1(w *waiter, skipLock *lock) bool {
	blocks := func(l *lock) bool {
		return l != skipLock && (l.shared.deferredKey != 0 || !t.admitsV1(l, w, w.mode, l.limit))
	}
	if blocks(w.locks[w.lastBlocker]) {
		return false
	}
	i := slices.IndexFunc(w.locks, blocks)
	if i >= 0 {
		w.lastBlocker = uint8(i) // This lock is likely to block the waiter again, so check it first.
	}
	return i < 0
}

func (t *Table) grantWaitersV1(l *lock) {
	n := t.tallyHolders(l)
	if n.hasExclusive || l.limit > 0 && n.holders >= int(l.limit) {
		return
	}
	q := &l.shared.queue
	for w := q.first(); w != nil && !n.hasWriter; w = q.after(w.pos) {
		t.cost.Steps++
		if !t.isWaiting(w) {
			continue
		}
		if !n.admits(w.mode, l.limit, 1) {
			return
		}
		if t.clock < t.embargoEnd || !t.hasBudget(grantBudget) {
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
		if l.shared != nil {
			for h := range l.shared.holders.all {
				add(h.extras().deadline)
			}
			for w := range l.shared.queue.all {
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
	} else if s := l.shared; s != nil {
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

// processFreedBatchV1 processes the freed locks if there are at least maxFreedV1. This keeps the
// entry within its budget. Removing a waiter with many names changes one record but frees all its
// locks, and each lock that becomes empty changes another record.
func (t *Table) processFreedBatchV1() {
	if t.version == VersionFirst && len(t.freedLocks) >= maxFreedV1 {
		t.processFreed()
	}
}
