package locktable

import "slices"

func (t *Table) nominate(q *Nominate) Reply {
	c, reply, run := t.request(&q.Request, t.markOf(kindNominate, q.Token, q.Name))
	if !run {
		return reply
	}
	h := t.holdOf(c, q.Name, q.Token)
	if h == nil {
		return t.keep(c, q.Seq, Reply{Code: NotHeld})
	}
	if h.mode != Exclusive {
		return t.keep(c, q.Seq, Reply{Code: Invalid})
	}
	w := t.candidate(q)
	if w == nil {
		return t.keep(c, q.Seq, Reply{Code: Gone})
	}
	s := h.steer()
	s.successor, s.waiter = w.client.Life().Index, w.seq
	t.touch(h)
	t.effect(Effect{Kind: Nominated, Session: w.client.Life(), Seq: w.seq, Name: q.Name})
	return t.keep(c, q.Seq, Reply{Code: OK, Token: h.token})
}

// candidate returns the waiter that is named, if it waits for the lock.
func (t *Table) candidate(q *Nominate) *wait {
	l := t.locks[q.Name]
	if l.shared == nil {
		return nil
	}
	if q.Successor == 0 {
		return l.shared.queue.first()
	}
	w := t.waitOf(q.Successor, q.Waiter)
	if w == nil || !w.waitsFor(l) {
		return nil
	}
	return w
}

// waitOf returns the undecided wait of a living session, or nil.
func (t *Table) waitOf(opened, seq uint64) *wait {
	c := t.sessions.At(opened)
	if c == nil {
		return nil
	}
	if w := c.Held.bySeq[seq]; w != nil && t.waiting(w) {
		return w
	}
	return nil
}

func (w *wait) waitsFor(l *lock) bool { return slices.Contains(w.locks, l) }

func (t *Table) ready(q *Ready) Reply {
	c, reply, run := t.request(&q.Request, t.markOf(kindReady, q.Target, ""))
	if !run {
		return reply
	}
	w := t.waitOf(c.Life().Index, q.Target)
	if w == nil {
		return t.keep(c, q.Seq, Reply{Code: Gone})
	}
	for _, l := range w.locks {
		h := l.shared.holders.first()
		if h != nil && h.client != nil && h.client.Alive() && t.successorOf(h) == w {
			t.effect(Effect{Kind: SuccessorReady, Session: h.client.Life(), Name: l.name, Token: h.token})
			return t.keep(c, q.Seq, Reply{Code: OK, Token: h.token})
		}
	}
	return t.keep(c, q.Seq, Reply{Code: Gone})
}

// successorOf returns the waiter that was nominated to have the locks of a hold next, if it still waits.
func (t *Table) successorOf(h *hold) *wait {
	s := h.steered()
	if s.successor == 0 {
		return nil
	}
	return t.waitOf(s.successor, s.waiter)
}

// handOver ends a hold and grants its locks to the waiter that was nominated, before all others. It reports false if that cannot have them now;
// then the queue decides.
func (t *Table) handOver(h *hold) bool {
	w := t.successorOf(h)
	if w == nil {
		return false
	}
	passes := false
	for _, l := range w.locks {
		switch s := l.shared; {
		case l.holder(h.token) == h:
			passes = true
		case s.left != 0 && w.place >= s.shut || !s.admits(w):
			return false
		}
	}
	if !passes || t.duplicate(w.locks, w.more().lease) {
		return false
	}
	t.end(h, HandedOn, t.clock)
	t.grantWait(w)
	t.promoteFreed()
	return true
}
