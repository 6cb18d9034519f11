package locktable

import (
	"encoding/binary"
	"slices"

	"github.com/lockd/lockd/session"
)

// Nominate selects the waiter that gets the locks of an exclusive hold when the hold is released,
// regardless of queue order. The waiter is notified so that it can prepare. A later Nominate
// replaces the selection. The command requires cluster version 3.
type Nominate struct {
	Header
	Request
	Name  string
	Token uint64
	// Successor is the index of the waiter's session. Zero selects the first waiter for Name.
	Successor uint64
	// Waiter is the sequence number of the waiter's Acquire.
	Waiter uint64
}

// Ready notifies the holder that the nominated waiter has prepared for the handover. It requires
// cluster version 3.
type Ready struct {
	Header
	Request
	Target uint64 // sequence number of the waiter's Acquire
}

const kindNominate kind = 18

func (*Nominate) kind() kind             { return kindNominate }
func (c *Nominate) apply(t *Table) Reply { return t.nominate(c) }

func (c *Nominate) appendTo(b []byte) []byte {
	b = session.AppendBytes(appendRequest(b, &c.Request), c.Name)
	b = binary.AppendUvarint(b, c.Token)
	return binary.AppendUvarint(binary.AppendUvarint(b, c.Successor), c.Waiter)
}

func (c *Nominate) read(r *reader) {
	r.request(&c.Request)
	c.Name = r.name()
	c.Token = r.Uint64()
	c.Successor = r.Uint64()
	c.Waiter = r.Uint64()
}

const kindReady kind = 19

func (*Ready) kind() kind             { return kindReady }
func (c *Ready) apply(t *Table) Reply { return t.reportReady(c) }

func (c *Ready) appendTo(b []byte) []byte {
	return binary.AppendUvarint(appendRequest(b, &c.Request), c.Target)
}

func (c *Ready) read(r *reader) {
	r.request(&c.Request)
	c.Target = r.Uint64()
}

func (t *Table) nominate(cmd *Nominate) Reply {
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindNominate, cmd.Token, cmd.Name))
	if !isNew {
		return reply
	}
	h := t.findSessionHold(c, cmd.Name, cmd.Token)
	if h == nil {
		return t.saveReply(c, cmd.Seq, Reply{Code: NotHeld})
	}
	if h.mode != Exclusive {
		return t.saveReply(c, cmd.Seq, Reply{Code: Invalid})
	}
	w := t.findNominee(cmd)
	if w == nil {
		return t.saveReply(c, cmd.Seq, Reply{Code: Gone})
	}
	s := h.mutableDetails()
	s.successor, s.successorSeq = w.session.Ref().Index, w.seq
	t.touch(h)
	t.out.addEffect(Effect{Kind: Nominated, Session: w.session.Ref(), Seq: w.seq, Name: cmd.Name})
	return t.saveReply(c, cmd.Seq, Reply{Code: OK, Token: h.token})
}

// findNominee returns the waiter that the command selects, or nil if it is not waiting for the
// lock.
func (t *Table) findNominee(cmd *Nominate) *waiter {
	l := t.locks.byName[cmd.Name]
	if l.expanded == nil {
		return nil
	}
	if cmd.Successor == 0 {
		return l.expanded.queue.first()
	}
	w := t.findWaiter(cmd.Successor, cmd.Waiter)
	if w == nil || !w.waitsFor(l) {
		return nil
	}
	return w
}

// findWaiter returns the active waiter with the given session index and sequence number, or nil.
func (t *Table) findWaiter(sessionIndex, seq uint64) *waiter {
	c := t.sessions.At(sessionIndex)
	if c == nil {
		return nil
	}
	if w := c.Held.bySeq[seq]; w != nil && t.isWaiting(w) {
		return w
	}
	return nil
}

func (w *waiter) waitsFor(l *lock) bool { return slices.Contains(w.locks, l) }

func (t *Table) reportReady(cmd *Ready) Reply {
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindReady, cmd.Target, ""))
	if !isNew {
		return reply
	}
	w := t.findWaiter(c.Ref().Index, cmd.Target)
	if w == nil {
		return t.saveReply(c, cmd.Seq, Reply{Code: Gone})
	}
	for _, l := range w.locks {
		h := l.expanded.holders.first()
		if h != nil && h.session != nil && h.session.Alive() && t.successorOf(h) == w {
			t.out.addEffect(Effect{Kind: SuccessorReady, Session: h.session.Ref(), Name: l.name, Token: h.token})
			return t.saveReply(c, cmd.Seq, Reply{Code: OK, Token: h.token})
		}
	}
	return t.saveReply(c, cmd.Seq, Reply{Code: Gone})
}

// successorOf returns the nominated successor of a hold, or nil if there is none or it is no longer
// waiting.
func (t *Table) successorOf(h *hold) *waiter {
	s := h.details()
	if s.successor == 0 {
		return nil
	}
	return t.findWaiter(s.successor, s.successorSeq)
}

// handOver ends a hold and grants its locks to the nominated successor, ahead of all other waiters.
// If the successor's request cannot be granted immediately, handOver changes nothing and returns
// false. The normal queue order then applies.
func (t *Table) handOver(h *hold, workEnd *WorkEnd) bool {
	w := t.successorOf(h)
	if w == nil || w.extras().claim.hasPeriod() || (w.extras().retryFailed && workEnd.isSuccess()) {
		return false
	}
	overlaps := false
	for _, l := range w.locks {
		switch s := l.expanded; {
		case l.holder(h.token) == h:
			overlaps = true
		case (s.deferredKey != 0 && w.pos >= s.scanFrom) || !s.admits(w):
			return false
		}
	}
	if !overlaps || t.leaseIDInUse(w.locks, w.extras().leaseID) {
		return false
	}
	t.endHoldWith(h, HandedOver, t.clock, workEnd)
	t.grantWaiter(w)
	t.processFreed()
	return true
}
