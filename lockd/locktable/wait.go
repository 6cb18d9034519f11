package locktable

import (
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// enqueue adds a request to the queues of all its locks.
func (t *Table) enqueue(c *clientSession, a *Acquire, locks []*lock) Reply {
	w := &wait{
		pos: makePosition(a.Priority,
			t.index), session: c, seq: a.Seq, owner: a.Owner, locks: slices.Clone(locks), since: t.clock,
		until: addSaturating(t.clock, a.Wait), mode: a.Mode, delay: a.Delay,
		value: slices.Clone(a.Value), metadata: slices.Clone(a.Metadata), count: a.Count,
		extra: newWaitExtra(waitExtra{lease: a.LeaseID, ttl: a.LeaseTTL, parent: a.Parent, minHold: a.MinHold}),
	}
	if a.MinHold > 0 {
		w.metadata = effectiveMetadata(w.metadata, c) // See withMinimum.
	}
	r := Reply{Code: Queued, Index: t.index}
	for _, l := range locks {
		s := t.ensureShared(l)
		if t.clock < t.embargo {
			t.markFreed(l)
		}
		s.enqueue(w)
		// If the request is ahead of the start of a pending scan, extend the scan to include it.
		if w.pos < s.scanFrom && (l.freed || s.deferredKey != 0) {
			s.scanFrom = w.pos
			t.touch(s)
		}
	}
	r.Ahead = t.waitersAhead(w)
	t.children.add(a.Parent, node{wait: w})
	c.Held.linkWait(w)
	c.Held.queued++
	t.addSessionUsage(c, 0, 1)
	t.waits++
	t.setWaitDeadline(w)
	t.touch(w)
	t.emitWaitEvent(WaitStarted, w, 0)
	t.promoteFreed()
	return r
}

func (t *Table) setWaitDeadline(w *wait) {
	if w.until != Forever {
		w.deadline = &deadline{at: w.until, index: w.index(), wait: w}
		t.deadlines.add(w.deadline)
	}
}

// grantWait grants a wait. The caller must have checked that all its locks admit it.
func (t *Table) grantWait(w *wait) {
	locks := w.locks
	x := newHoldExtra(locks, w.delay, w.extras().lease, w.extras().ttl, w.value, w.metadata,
		newHoldDetails(w.count, w.extras().parent))
	x = t.withMinimum(x, w.session, w.extras().minHold)
	t.leaveQueues(w)
	r := t.grant(w.session, w.owner, w.mode, locks, x)
	for i := range locks { // The grant emitted the most recent events.
		t.events[len(t.events)-1-i].Waited = t.now - w.since
	}
	t.finishWait(w, r)
}

// failWait ends a wait without a grant. The caller must call promoteFreed to grant the waiters
// behind it.
func (t *Table) failWait(w *wait, code Code) {
	t.emitWaitEvent(WaitFailed, w, code)
	t.withdraw(w)
	t.finishWait(w, Reply{Code: code, Index: t.index})
}

// withdraw removes a wait that is not being granted from its queues, and marks its locks as freed.
func (t *Table) withdraw(w *wait) {
	for _, l := range w.locks {
		t.markFreed(l)
	}
	t.leaveQueues(w)
	t.removeIfEmpty(w.locks...)
}

func (t *Table) leaveQueues(w *wait) {
	t.cancelDeadline(&w.deadline)
	t.waits--
	w.session.Held.queued--
	t.addSessionUsage(w.session, 0, -1)
	t.children.remove(w.extras().parent, node{wait: w})
	for _, l := range w.locks {
		l.shared.dequeue(w)
	}
}

// finishWait stores the outcome of a wait in its record, where it remains until the client
// acknowledges it in Request.Seen.
func (t *Table) finishWait(w *wait, r Reply) {
	t.addEffect(Effect{Kind: WaitEnded, Session: w.session.Ref(), Seq: w.seq, Reply: r})
	t.recordWaitTime(w.locks[0].name, t.now-w.since, r.Code)
	r.Behind, r.Slot = 0, 0 // These fields are not stored.
	w.outcome, w.locks, w.value, w.metadata = r, nil, nil, nil
	t.touch(w)
}

// dropWait deletes the record of a wait whose outcome was acknowledged or whose session has ended.
func (t *Table) dropWait(w *wait) {
	if w.outcome.Code == 0 {
		t.emitWaitEvent(WaitFailed, w, SessionUnknown)
		t.withdraw(w)
	}
	w.removed = true
	w.session.Held.unlinkWait(w)
	t.touch(w)
}

// waitersAhead returns the total width of the waiters ahead of w in the longest of its queues.
func (t *Table) waitersAhead(w *wait) (n int) {
	for _, l := range w.locks {
		if t.hasObsoleteV1() {
			n = max(n, t.tallyAheadV1(l, w).ahead)
		} else {
			n = max(n, l.shared.queue.widthBefore(w.pos))
		}
	}
	return n
}

func (h *holdings) linkWait(w *wait) {
	w.prev = h.lastWait
	if w.prev == nil {
		h.firstWait = w
	} else {
		w.prev.next = w
	}
	h.lastWait = w
	h.waits++
	if h.bySeq == nil {
		h.bySeq = make(map[uint64]*wait)
	}
	h.bySeq[w.seq] = w
}

func (h *holdings) unlinkWait(w *wait) {
	if w.prev == nil {
		h.firstWait = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		h.lastWait = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next = nil, nil
	h.waits--
	delete(h.bySeq, w.seq)
}

// WaitsOf iterates over the names of the locks for which a live session is waiting.
func (t *Table) WaitsOf(id session.ID) iter.Seq[string] {
	return func(yield func(string) bool) {
		c := t.sessions.FindByID(id)
		if c == nil {
			return
		}
		for w := c.Held.firstWait; w != nil; w = w.next {
			for _, l := range w.locks {
				if w.outcome.Code == 0 && !yield(l.name) {
					return
				}
			}
		}
	}
}
