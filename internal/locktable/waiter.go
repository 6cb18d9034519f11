package locktable

import (
	"cmp"
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// enqueue adds a request to the queues of all its locks.
func (t *Table) enqueue(c *clientSession, a *Acquire, claim *claim, locks []*lock) Reply {
	w := &waiter{
		pos: makePosition(a.Priority, t.entry.index), session: c, seq: a.Seq, owner: a.Owner,
		locks: slices.Clone(locks), since: t.clock,
		timeoutAt: addSaturating(t.clock, a.Wait), mode: a.Mode, delay: a.Delay,
		value: slices.Clone(a.Value), metadata: slices.Clone(a.Metadata), count: a.Count,
		extra: newWaiterExtra(waiterExtra{
			leaseID: a.LeaseID, ttl: paddedTTL(a.LeaseTTL), parent: a.Parent, minHold: a.MinHold,
			limit: t.ownLimit(a), retryFailed: a.options().RetryFailed && !claim.hasPeriod(),
			claim: claim, recheckAt: t.firstRecheck(locks[0], claim), member: a.options().Member,
		}),
	}
	if a.MinHold > 0 {
		w.metadata = effectiveMetadata(w.metadata, c) // See withMinHold.
	}
	r := Reply{Code: Queued, Index: t.entry.index}
	for _, l := range locks {
		s := t.ensureExpanded(l)
		if t.inEmbargo() {
			t.markForScan(l)
		}
		s.enqueue(w)
		// If the request is ahead of the start of a pending scan, extend the scan to include it.
		if w.pos < s.scanFrom && (l.freed || s.deferredKey != 0) {
			s.scanFrom = w.pos
			t.touch(s)
		}
	}
	r.Ahead = t.waitersAhead(w)
	t.holds.addWaiter(w)
	c.Held.linkWaiter(w)
	t.sessions.addQueued(w, 1)
	t.addSessionUsage(c, 0, 1)
	t.setWaiterDeadline(w)
	t.touch(w)
	t.out.emitWaitEvent(WaitStarted, w, 0, t.now)
	t.processFreed()
	return r
}

func (t *Table) setWaiterDeadline(w *waiter) {
	if at := min(w.timeoutAt, cmp.Or(w.extras().recheckAt, Forever)); at != Forever {
		w.deadline = &deadline{at: at, index: w.index(), waiter: w}
		t.deadlines.add(w.deadline)
	}
}

// grantWaiter grants a waiter. The caller must have checked that all its locks admit it.
func (t *Table) grantWaiter(w *waiter) {
	locks := w.locks
	x := newHoldExtra(locks, w.delay, w.extras().leaseID, w.extras().ttl, w.value, w.metadata,
		newHoldDetails(w.count, w.extras().limit, w.extras().parent, w.extras().claim))
	x = t.withMinHold(x, w.session, t.remainingMinHold(w), w.extras().retryFailed)
	t.removeFromQueues(w)
	r := t.grant(w.session, w.owner, w.mode, locks, x)
	// The last len(locks) events are the HoldStarted events of this grant. Cluster time can pause,
	// so the minimum distinguishes the grant from an immediate one.
	t.out.setWaited(len(locks), max(t.now-w.since, 1))
	t.finishWaiter(w, r)
}

// failWaiter ends a waiter without a grant. The caller must call processFreed to grant the waiters
// behind it.
func (t *Table) failWaiter(w *waiter, code Code) {
	t.out.emitWaitEvent(WaitFailed, w, code, t.now)
	t.withdrawWaiter(w)
	t.finishWaiter(w, Reply{Code: code, Index: t.entry.index})
}

// withdrawWaiter removes a waiter from its queues without a grant, and marks its locks as freed.
func (t *Table) withdrawWaiter(w *waiter) {
	for _, l := range w.locks {
		t.markForScan(l)
	}
	t.removeFromQueues(w)
	t.removeIfEmpty(w.locks...)
}

func (t *Table) removeFromQueues(w *waiter) {
	t.cancelDeadline(&w.deadline)
	t.sessions.addQueued(w, -1)
	t.addSessionUsage(w.session, 0, -1)
	t.holds.removeWaiter(w)
	for _, l := range w.locks {
		l.expanded.dequeue(w)
	}
}

// finishWaiter stores the outcome of a waiter in its record, where it remains until the client
// acknowledges it in Request.Seen.
func (t *Table) finishWaiter(w *waiter, r Reply) {
	t.out.addEffect(Effect{Kind: WaitEnded, Session: w.session.Ref(), Seq: w.seq, Reply: r})
	if w.extras().member == 0 {
		t.out.recordWaitTime(w.locks[0].name, t.now-w.since, r.Code)
	}
	r.Behind, r.Slot = 0, 0 // These fields are not stored.
	r.Item, r.PoolCount = "", 0
	w.outcome = r
	w.locks = nil
	w.value = nil
	w.metadata = nil
	t.touch(w)
}

// dropWaiter deletes the record of a waiter whose outcome was acknowledged or whose session has
// ended.
func (t *Table) dropWaiter(w *waiter) {
	if w.outcome.Code == 0 {
		t.out.emitWaitEvent(WaitFailed, w, SessionUnknown, t.now)
		t.withdrawWaiter(w)
	}
	w.removed = true
	w.session.Held.unlinkWaiter(w)
	t.touch(w)
}

// waitersAhead returns the number of waiters ahead of w in the longest of its queues. A waiter for
// several slots counts once per slot.
func (t *Table) waitersAhead(w *waiter) (n int) {
	for _, l := range w.locks {
		if t.hasObsoleteRecordsV1() {
			n = max(n, t.tallyAheadV1(l, w).waiters)
		} else {
			n = max(n, l.expanded.queue.demandBefore(w.pos).slots)
		}
	}
	return n
}

func (h *holdings) linkWaiter(w *waiter) {
	w.prev = h.lastWaiter
	if w.prev == nil {
		h.firstWaiter = w
	} else {
		w.prev.next = w
	}
	h.lastWaiter = w
	h.waiters++
	if h.bySeq == nil {
		h.bySeq = make(map[uint64]*waiter)
	}
	h.bySeq[w.seq] = w
}

func (h *holdings) unlinkWaiter(w *waiter) {
	if w.prev == nil {
		h.firstWaiter = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		h.lastWaiter = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next = nil, nil
	h.waiters--
	delete(h.bySeq, w.seq)
}

// WaitsOf iterates over the names of the locks for which a live session is waiting.
func (t *Table) WaitsOf(id session.ID) iter.Seq[string] {
	return func(yield func(string) bool) {
		c := t.sessions.FindByID(id)
		if c == nil {
			return
		}
		for w := c.Held.firstWaiter; w != nil; w = w.next {
			for _, l := range w.locks {
				if w.outcome.Code == 0 && !yield(l.name) {
					return
				}
			}
		}
	}
}
