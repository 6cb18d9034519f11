package locktable

import (
	"cmp"
	"time"
)

// deadline is the cluster time at which a lease expires, a lock-delay ends, a wait times out or is
// examined again, or a ledger expires. Exactly one of hold, waiter and ledger is set.
type deadline struct {
	at        time.Duration
	index     uint64 // index of the entry that created the hold or waiter
	token     uint64 // token of the hold, or key of the ledger; 0 for a waiter
	hold      *hold
	waiter    *waiter
	ledger    *ledger
	heapIndex int
	inHeap    bool
}

func (d *deadline) compare(other *deadline) int {
	return cmp.Or(cmp.Compare(d.at, other.at), cmp.Compare(d.index, other.index), cmp.Compare(d.token, other.token))
}

func (d *deadline) before(other *deadline) bool { return d.compare(other) < 0 }

// deadlineHeap is a binary min-heap ordered by (at, index, token). The order is total, so a Table
// that was rebuilt from its records fires the deadlines in the same order as the original.
type deadlineHeap []*deadline

func (h deadlineHeap) first() *deadline {
	if len(h) == 0 {
		return nil
	}
	return h[0]
}

func (h *deadlineHeap) add(d *deadline) {
	d.heapIndex, d.inHeap = len(*h), true
	*h = append(*h, d)
	h.up(d.heapIndex)
}

func (h *deadlineHeap) remove(d *deadline) {
	d.inHeap = false
	s := *h
	i, last := d.heapIndex, len(s)-1
	s[i] = s[last]
	s[i].heapIndex = i
	s[last] = nil
	*h = s[:last]
	if i < last {
		h.fix(i)
	}
}

// move changes the time of a deadline that is in the heap.
func (h *deadlineHeap) move(d *deadline, at time.Duration) {
	d.at = at
	h.fix(d.heapIndex)
}

func (h *deadlineHeap) fix(i int) {
	if !h.down(i) {
		h.up(i)
	}
}

func (h *deadlineHeap) up(i int) {
	s := *h
	for i > 0 && s[i].before(s[(i-1)/2]) {
		s.swap(i, (i-1)/2)
		i = (i - 1) / 2
	}
}

func (h *deadlineHeap) down(i int) (moved bool) {
	s := *h
	for {
		child := 2*i + 1
		if child >= len(s) {
			return moved
		}
		if child+1 < len(s) && s[child+1].before(s[child]) {
			child++
		}
		if !s[child].before(s[i]) {
			return moved
		}
		s.swap(i, child)
		i, moved = child, true
	}
}

func (h deadlineHeap) swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

// fireDeadlines fires the deadlines that have passed, in heap order, as far as the entry's budget
// allows. While a deadline fires, t.now is set to its time, so the result does not depend on how
// late it fires. For example, if a lease expires before a waiter for its lock times out, the waiter
// is granted even if both deadlines fire in the same entry.
func (t *Table) fireDeadlines() {
	for d := t.deadlines.first(); d != nil && d.at <= t.clock && t.hasBudget(deadlineBudget); d = t.deadlines.first() {
		t.fire(d)
	}
	t.now = t.clock
}

func (t *Table) fire(d *deadline) {
	t.now = max(t.now, d.at)
	t.deadlines.remove(d) // Remove it first, so that hasObsolete does not count it.
	switch {
	case d.hold != nil:
		t.expireHold(d.hold)
	case d.ledger != nil:
		t.expireLedger(d.ledger)
	case t.isWaiting(d.waiter):
		t.recheck(d.waiter)
	default:
		t.dropObsoleteWaiter(d.waiter)
	}
	t.processFreed()
}

// expireHold ends a lease or a lock-delay whose deadline has passed.
func (t *Table) expireHold(h *hold) {
	reason := h.extra.endReason
	if reason == NotEnded {
		reason, _ = t.endOf(h)
	}
	if h.isRetained() {
		h.extra.delay = 0 // The lock-delay started when the session ended and has elapsed.
	}
	t.endHold(h, reason, h.extra.expiresAt)
}

// dropObsoleteWaiter removes a waiter from its queues because its session has ended, it was skipped
// or it timed out.
func (t *Table) dropObsoleteWaiter(w *waiter) {
	switch {
	case !w.session.Alive():
		t.dropWaiter(w)
	case w.isSkipped():
		t.failWaiter(w, Skipped)
	case t.reportsEmbargoToWaiters() && t.issuer.isEmbargoed(w):
		t.failWaiter(w, Embargo)
	default:
		t.failWaiter(w, t.refusal(w.locks[0], w.extras().claim, TimedOut))
	}
}

// cleanUp prepares a lock for a command. It removes the lock's obsolete records and performs its
// deferred grants, as far as the entry's budget allows.
func (t *Table) cleanUp(l *lock) {
	first := t.deadlines.first()
	hasDueDeadlines, hasEndedSessions := first != nil && first.at <= t.clock, t.sessions.OldestEnded() != nil
	switch {
	case t.skipsObsoleteRecords():
		t.removeObsoleteV1(l, hasDueDeadlines, hasEndedSessions)
	case hasDueDeadlines || hasEndedSessions:
		t.removeObsolete(l)
	}
	if s := l.expanded; s != nil && s.deferredKey != 0 && !t.inEmbargo() && t.hasBudget(cleanupBudget) {
		t.markForScan(l)
		t.clearDeferred(l)
		t.processFreed()
	}
}

func (t *Table) removeObsolete(l *lock) {
	endIfObsolete := func(h *hold) {
		t.budget.chargeSteps(1)
		if d := h.extras().deadline; d != nil && d.at <= t.clock {
			t.expireHold(h)
		} else {
			t.endIfOrphaned(h)
		}
	}
	if l.soleHold != nil && t.hasBudget(cleanupBudget) {
		endIfObsolete(l.soleHold)
	}
	if s := l.expanded; s != nil {
		for h := s.holders.first(); h != nil && t.hasBudget(cleanupBudget); h = s.holders.after(h.token) {
			endIfObsolete(h)
		}
		for w := s.queue.first(); w != nil && t.hasBudget(cleanupBudget); w = s.queue.after(w.pos) {
			t.budget.chargeSteps(1)
			if !t.isWaiting(w) {
				t.dropObsoleteWaiter(w)
			}
		}
	}
	t.processFreed()
}

// endIfOrphaned ends a hold if its session has ended.
func (t *Table) endIfOrphaned(h *hold) {
	if h.session != nil && !h.session.Alive() {
		reason, at := t.endOf(h)
		t.endHold(h, reason, at)
	}
}
