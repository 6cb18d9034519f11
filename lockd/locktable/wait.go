package locktable

import (
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// enqueue puts a request into the queues of all its locks.
func (t *Table) enqueue(c *client, a *Acquire, locks []*lock) Reply {
	w := &wait{
		place: placeOf(a.Priority, t.index), client: c, seq: a.Seq, owner: a.Owner, locks: slices.Clone(locks), since: t.clock,
		until: addUntil(t.clock, a.Wait), mode: a.Mode, delay: a.Delay,
		value: slices.Clone(a.Value), meta: slices.Clone(a.Metadata), count: a.Count,
		extra: newWaitExtra(waitExtra{lease: a.LeaseID, ttl: a.LeaseTTL, parent: a.Parent, minHold: a.MinHold}),
	}
	if a.MinHold > 0 {
		w.meta = metadataOf(w.meta, c) // see withMinimum
	}
	r := Reply{Code: Queued, Index: t.index}
	for _, l := range locks {
		s := t.share(l)
		if t.clock < t.embargo {
			t.free(l)
		}
		s.enqueue(w)
		if w.place < s.shut && (l.freed || s.left != 0) { // it has overtaken those who are looked at next
			s.shut = w.place
			t.touch(s)
		}
	}
	r.Ahead = t.position(w)
	t.children.add(a.Parent, node{wait: w})
	c.Held.chainWait(w)
	c.Held.queued++
	t.countOf(c, 0, 1)
	t.waits++
	t.alarmWait(w)
	t.touch(w)
	t.tellWait(WaitBegan, w, 0)
	t.promoteFreed()
	return r
}

func (t *Table) alarmWait(w *wait) {
	if w.until != Forever {
		w.alarm = &alarm{at: w.until, index: w.index(), wait: w}
		t.alarms.add(w.alarm)
	}
}

// grantWait grants a wait whose locks all admit it.
func (t *Table) grantWait(w *wait) {
	locks := w.locks
	x := newExtra(locks, w.delay, w.more().lease, w.more().ttl, w.value, w.meta, newSteering(w.count, w.more().parent))
	x = t.withMinimum(x, w.client, w.more().minHold)
	t.leaveQueues(w)
	r := t.grant(w.client, w.owner, w.mode, locks, x)
	for i := range locks { // its events are the last ones
		t.events[len(t.events)-1-i].Waited = t.now - w.since
	}
	t.decide(w, r)
}

// giveUp ends a wait without a grant, and lets those behind it come forward.
func (t *Table) giveUp(w *wait, code Code) {
	t.tellWait(WaitFailed, w, code)
	t.withdraw(w)
	t.decide(w, Reply{Code: code, Index: t.index})
}

// withdraw takes a wait out of its queues that is not granted.
func (t *Table) withdraw(w *wait) {
	for _, l := range w.locks {
		t.free(l)
	}
	t.leaveQueues(w)
	t.sweep(w.locks...)
}

func (t *Table) leaveQueues(w *wait) {
	t.unalarm(&w.alarm)
	t.waits--
	w.client.Held.queued--
	t.countOf(w.client, 0, -1)
	t.children.remove(w.more().parent, node{wait: w})
	for _, l := range w.locks {
		l.shared.dequeue(w)
	}
}

// decide stores the outcome of a wait in its record, where it stays until a request names it as seen.
func (t *Table) decide(w *wait, r Reply) {
	t.effect(Effect{Kind: WaitOver, Session: w.client.Life(), Seq: w.seq, Reply: r})
	t.waited(w.locks[0].name, t.now-w.since, r.Code)
	r.Behind, r.Slot = 0, 0 // not stored
	w.outcome, w.locks, w.value, w.meta = r, nil, nil, nil
	t.touch(w)
}

// dropWait forgets a wait: its outcome was seen, or its session is dead.
func (t *Table) dropWait(w *wait) {
	if w.outcome.Code == 0 {
		t.tellWait(WaitFailed, w, SessionUnknown)
		t.withdraw(w)
	}
	w.gone = true
	w.client.Held.unchainWait(w)
	t.touch(w)
}

// position returns how many waiters stand before the wait, in the longest of its queues.
func (t *Table) position(w *wait) (n int) {
	for _, l := range w.locks {
		if t.unsettled() {
			n = max(n, t.standingAmongGone(l, w).ahead)
		} else {
			n = max(n, l.shared.queue.before(w.place))
		}
	}
	return n
}

func (h *holdings) chainWait(w *wait) {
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

func (h *holdings) unchainWait(w *wait) {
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

// WaitsOf iterates over the names of the locks that a living session waits for.
func (t *Table) WaitsOf(id session.ID) iter.Seq[string] {
	return func(yield func(string) bool) {
		c := t.sessions.Named(id)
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
