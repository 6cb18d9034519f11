package model

import (
	"slices"
	"unicode/utf8"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// steers reports whether a command needs cluster version 3.
func steers(cmd locktable.Command) bool {
	switch c := cmd.(type) {
	case *locktable.Acquire:
		return c.Priority > 0 || c.Count > 0 || c.Parent > 0
	case *locktable.Break, *locktable.EndBroken, *locktable.Nominate, *locktable.Ready, *locktable.SetSlots:
		return true
	}
	return false
}

func (m *Model) steer(cmd locktable.Command) locktable.Reply {
	switch c := cmd.(type) {
	case *locktable.EndEmbargo:
		return m.endEmbargo()
	case *locktable.Break:
		return m.breakHold(c)
	case *locktable.EndBroken:
		return m.endBroken(c)
	case *locktable.Nominate:
		return m.nominate(c)
	case *locktable.Ready:
		return m.ready(c)
	case *locktable.SetSlots:
		return m.setSlots(c)
	default:
		panic("model: not a command")
	}
}

func (h *hold) life() session.Life {
	if h.client == nil {
		return session.Life{}
	}
	return h.client.Life
}

func (m *Model) breakHold(q *locktable.Break) locktable.Reply {
	if !validName(q.Name) || q.Token == 0 || len(q.By) > locktable.ByMax || len(q.Reason) > locktable.ReasonMax || q.Grace > locktable.GraceMax ||
		!utf8.ValidString(q.By) || !utf8.ValidString(q.Reason) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	m.settle(q.Name)
	h := m.hold(q.Name, q.Token)
	switch {
	case h == nil || !m.valid(h):
		r := locktable.Reply{Code: locktable.Gone}
		if l := m.locks[q.Name]; l != nil {
			r.Token = m.newest(l)
		}
		return r
	case q.Now:
		h.delay = 0
		m.breakNow(h)
	case h.retainedAs != locktable.NotEnded:
		m.breakNow(h)
	case h.broken == nil || sum(m.clock, q.Grace) < sum(h.broken.At, h.broken.Grace):
		h.broken = &locktable.BreakMark{By: q.By, Reason: q.Reason, Grace: q.Grace, At: m.clock}
		for _, name := range h.names {
			m.effect(locktable.Effect{Kind: locktable.Breaking, Session: h.life(), Name: name, Token: h.token})
		}
	}
	return locktable.Reply{Code: locktable.OK, Token: q.Token}
}

func (m *Model) endBroken(q *locktable.EndBroken) locktable.Reply {
	m.settle(q.Name)
	h := m.hold(q.Name, q.Token)
	if h == nil || h.client == nil || !m.valid(h) || h.broken == nil {
		return locktable.Reply{Code: locktable.Gone}
	}
	m.breakNow(h)
	return locktable.Reply{Code: locktable.OK, Token: q.Token}
}

// breakNow ends a hold that its holder may still believe in. Of a lease's end there is always word.
func (m *Model) breakNow(h *hold) {
	if h.client != nil {
		m.revoked(h, locktable.Broken)
		if m.version >= locktable.VersionMinHold {
			h.client.revoked = append(h.client.revoked, locktable.Revocation{
				Session: h.client.Life, Name: h.names[0], Token: h.token, Index: m.index, At: m.clock,
			})
		}
	}
	m.end(h, locktable.Broken, m.clock)
	m.promoteFreed()
}

func (m *Model) nominate(q *locktable.Nominate) locktable.Reply {
	s, reply, run := m.request(&q.Request, "nominate", q.Token, q.Name)
	if !run {
		return reply
	}
	h := m.had(s, q.Name, q.Token)
	switch {
	case h == nil:
		return m.keep(s, q.Seq, locktable.Reply{Code: locktable.NotHeld})
	case h.mode != locktable.Exclusive:
		return m.keep(s, q.Seq, locktable.Reply{Code: locktable.Invalid})
	}
	for _, w := range m.locks[q.Name].queue {
		if m.waiting(w) && (q.Successor == 0 || q.Successor == w.client.Life.Index && q.Waiter == w.seq) {
			h.successor = w
			m.effect(locktable.Effect{Kind: locktable.Nominated, Session: w.client.Life, Seq: w.seq, Name: q.Name})
			return m.keep(s, q.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
		}
	}
	return m.keep(s, q.Seq, locktable.Reply{Code: locktable.Gone})
}

func (m *Model) ready(q *locktable.Ready) locktable.Reply {
	if q.Target == 0 {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, run := m.request(&q.Request, "ready", q.Target)
	if !run {
		return reply
	}
	if w := s.waits[q.Target]; w != nil && m.waiting(w) {
		for _, name := range w.ask.Names {
			for _, h := range m.locks[name].holders {
				if m.valid(h) && h.successor == w {
					m.effect(locktable.Effect{Kind: locktable.SuccessorReady, Session: h.life(), Name: name, Token: h.token})
					return m.keep(s, q.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
				}
			}
		}
	}
	return m.keep(s, q.Seq, locktable.Reply{Code: locktable.Gone})
}

// handOver ends a hold and grants to its successor, whoever stands before that, if the successor can have all that it waits for.
func (m *Model) handOver(h *hold) bool {
	w := h.successor
	if w == nil || !m.waiting(w) {
		return false
	}
	for _, name := range w.ask.Names {
		if !slices.Contains(h.names, name) && !m.grants(m.locks[name], w.ask, w.place) {
			return false
		}
	}
	if m.duplicate(w.ask.Names, w.ask.LeaseID) {
		return false
	}
	m.end(h, locktable.HandedOn, m.clock)
	m.grantWait(w)
	m.promoteFreed()
	return true
}
