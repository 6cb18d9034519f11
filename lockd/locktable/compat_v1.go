package locktable

import "slices"

// This file implements the behavior of cluster version 1, the first release, while the table
// contains obsolete records. Version 1 treats these records as already removed, so every check has
// to scan the holders and waiters of a lock in order to skip them.

// hasObsoleteV1 reports whether the cluster version is 1 and there may be obsolete records to skip.
// From cluster version 2 on, a record counts until it is removed.
func (t *Table) hasObsoleteV1() bool { return t.version == VersionFirst && t.hasObsolete() }

// scanStartV1 returns the position from which cluster version 1 scans the waiters of every freed
// lock. It is the lowest position that any of these locks has newly admitted. As a result, a wait
// that was blocked only by the last freed lock is granted during the scan of the first.
//
// From cluster version 2 on, it returns maxPosition, so each lock starts at its own scanFrom.
func (t *Table) scanStartV1() position {
	first := maxPosition
	if t.version == VersionFirst {
		for _, l := range t.freed {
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
	for h := l.shared.holders.last(); h != nil && !n.exclusive; h = l.shared.holders.previous(h.token) {
		if t.blocks(h) {
			n.holders++
			n.exclusive = h.mode == Exclusive
		} else if h.session != nil {
			n.orphans = true
		}
	}
	return n
}

// tallyAheadV1 returns a tally of the lock's holders and of the waiters ahead of w. If w is nil, it
// counts all waiters.
func (t *Table) tallyAheadV1(l *lock, w *wait) tally {
	n := t.tallyHolders(l)
	if l.shared != nil {
		t.tallyWaitersV1(&n, &l.shared.queue, w)
	}
	return n
}

func (t *Table) tallyWaitersV1(n *tally, q *queue, before *wait) {
	for x := range q.all {
		if before != nil && x.pos >= before.pos {
			break
		}
		if t.isWaiting(x) {
			n.ahead++
			n.writers = n.writers || x.mode == Exclusive
		} else if !x.session.Alive() {
			n.orphans = true
		}
	}
}

// admitsV1 reports whether the lock can grant w, or a new request if w is nil. If the removal of an
// ended session's records will unblock a waiter, the requests behind that waiter are not admitted.
func (t *Table) admitsV1(l *lock, w *wait, mode Mode, limit uint32) bool {
	n := t.tallyHolders(l)
	if !n.admits(mode, limit, 1) {
		return false
	}
	if l.shared != nil {
		t.tallyWaitersV1(&n, &l.shared.queue, w)
		t.cost.Steps += n.ahead
	}
	return n.admits(mode, limit, 1) && (!n.orphans || n.ahead <= 0)
}

// admittedExceptV1 is the version 1 counterpart of admittedExcept.
func (t *Table) admittedExceptV1(w *wait, except *lock) bool {
	blocks := func(l *lock) bool {
		return l != except && (l.shared.deferredKey != 0 || !t.admitsV1(l, w, w.mode, l.limit))
	}
	if blocks(w.locks[w.lastBlocker]) {
		return false
	}
	i := slices.IndexFunc(w.locks, blocks)
	if i >= 0 {
		w.lastBlocker = uint8(i) // This lock is likely to block the wait again, so check it first.
	}
	return i < 0
}

func (t *Table) promoteV1(l *lock) {
	n := t.tallyHolders(l)
	if n.exclusive || l.limit > 0 && n.holders >= int(l.limit) {
		return
	}
	q := &l.shared.queue
	for w := q.first(); w != nil && !n.writers; w = q.after(w.pos) {
		t.cost.Steps++
		if !t.isWaiting(w) {
			continue
		}
		if !n.admits(w.mode, l.limit, 1) {
			return
		}
		if t.clock < t.embargo || !t.hasBudget(grantBudget) {
			t.deferGrants(l, w.pos)
			return
		}
		if t.admittedExceptV1(w, l) {
			t.grantWait(w)
			n.holders++
			n.exclusive = w.mode == Exclusive
		} else {
			n.ahead++
			n.writers = w.mode == Exclusive
		}
	}
}

// removeObsoleteV1 fires the lock's expired deadlines and then removes the records of ended
// sessions.
func (t *Table) removeObsoleteV1(l *lock, due, ended bool) {
	if due {
		t.fireLockDeadlinesV1(l)
	}
	if ended && !l.removed {
		t.removeOrphansV1(l)
	}
}

func (t *Table) fireLockDeadlinesV1(l *lock) {
	for t.hasBudget(cleanupBudget) {
		var due []*deadline
		add := func(d *deadline) {
			if d != nil && d.at <= t.clock {
				due = append(due, d)
			}
		}
		if l.sole != nil {
			add(l.sole.extras().deadline)
		}
		if l.shared != nil {
			for h := range l.shared.holders.all {
				add(h.extras().deadline)
			}
			for w := range l.shared.queue.all {
				add(w.deadline)
			}
		}
		if len(due) == 0 {
			return
		}
		slices.SortFunc(due, (*deadline).compare)
		for _, d := range due {
			if d.inHeap && t.hasBudget(cleanupBudget) {
				t.fire(d)
			}
		}
	}
}

func (t *Table) removeOrphansV1(l *lock) {
	if h := l.sole; h != nil && t.hasBudget(cleanupBudget) {
		t.endIfOrphaned(h)
	} else if s := l.shared; s != nil {
		for h := s.holders.first(); h != nil && t.hasBudget(cleanupBudget); h = s.holders.after(h.token) {
			t.endIfOrphaned(h)
			t.promoteBatchV1()
		}
		for w := s.queue.first(); w != nil && t.hasBudget(cleanupBudget); w = s.queue.after(w.pos) {
			if !w.session.Alive() {
				t.dropWait(w)
				t.promoteBatchV1()
			}
		}
	}
	t.promoteFreed()
}

// maxFreedV1 is the number of freed locks at which cluster version 1 processes them early.
const maxFreedV1 = 16

// promoteBatchV1 processes the freed locks if there are at least maxFreedV1. This keeps the entry
// within its budget. Removing a wait with many names changes one record but frees all its locks,
// and each lock that becomes empty changes another record.
func (t *Table) promoteBatchV1() {
	if t.version == VersionFirst && len(t.freed) >= maxFreedV1 {
		t.promoteFreed()
	}
}
