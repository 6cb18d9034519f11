package model

import (
	"slices"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// needsVersion3 reports whether cmd requires cluster version 3.
func needsVersion3(cmd locktable.Command) bool {
	switch c := cmd.(type) {
	case *locktable.Acquire:
		return c.Priority > 0 || c.Count > 0 || c.Parent > 0
	case *locktable.Break, *locktable.EndBroken, *locktable.Nominate, *locktable.Ready, *locktable.SetSlots:
		return true
	}
	return false
}

func (m *Model) executeAdvanced(cmd locktable.Command) locktable.Reply {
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
		panic("model: unknown command")
	}
}

func (h *hold) sessionRef() session.Ref {
	if h.session == nil {
		return session.Ref{}
	}
	return h.session.Life
}

func (m *Model) breakHold(cmd *locktable.Break) locktable.Reply {
	if !validName(cmd.Name) || cmd.Token == 0 || len(cmd.By) > locktable.MaxOperatorLen ||
		len(cmd.Reason) > locktable.MaxReasonLen || cmd.Grace > locktable.MaxBreakGrace ||
		!utf8.ValidString(cmd.By) || !utf8.ValidString(cmd.Reason) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	m.cleanUp(cmd.Name)
	h := m.findHold(cmd.Name, cmd.Token)
	switch {
	case h == nil || !m.isValid(h):
		r := locktable.Reply{Code: locktable.Gone}
		if l := m.locks[cmd.Name]; l != nil {
			r.Token = m.newestToken(l)
		}
		return r
	case cmd.Now:
		h.lockDelay = 0
		m.breakNow(h, m.breakMark(cmd, h))
	case h.originalEndReason != locktable.NotEnded:
		m.breakNow(h, m.breakMark(cmd, h))
	case h.pendingBreak == nil ||
		addSaturating(m.clock, cmd.Grace) < addSaturating(h.pendingBreak.At, h.pendingBreak.Grace):
		h.pendingBreak = m.breakMark(cmd, h)
		for _, name := range h.names {
			m.emit(locktable.Effect{Kind: locktable.Breaking, Session: h.sessionRef(), Name: name, Token: h.token})
		}
	}
	return locktable.Reply{Code: locktable.OK, Token: cmd.Token}
}

// breakMark returns the description of a break. From cluster version 5 on, it includes the account,
// and an operator's repeated break without a reason keeps the earlier reason.
func (m *Model) breakMark(cmd *locktable.Break, h *hold) *locktable.BreakMark {
	b := &locktable.BreakMark{By: cmd.By, Reason: cmd.Reason, Grace: cmd.Grace, At: m.clock}
	if m.version >= locktable.VersionMinHold {
		if cmd.For != nil {
			b.Account = cmd.For.Name
		}
		if old := h.pendingBreak; old != nil && b.Reason == "" && old.By == b.By && old.Account == b.Account {
			b.Reason = old.Reason
		}
	}
	return b
}

func (m *Model) endBroken(cmd *locktable.EndBroken) locktable.Reply {
	m.cleanUp(cmd.Name)
	h := m.findHold(cmd.Name, cmd.Token)
	if h == nil || h.session == nil || !m.isValid(h) || h.pendingBreak == nil {
		return locktable.Reply{Code: locktable.Gone}
	}
	m.breakNow(h, h.pendingBreak)
	return locktable.Reply{Code: locktable.OK, Token: cmd.Token}
}

// breakNow ends h immediately, even though its holder may still rely on it. It emits Revoked for a
// session hold; endHold does so for a lease.
func (m *Model) breakNow(h *hold, b *locktable.BreakMark) {
	if h.session != nil {
		m.emitRevoked(h, locktable.Broken)
		if m.version >= locktable.VersionMinHold {
			h.session.revocations = append(h.session.revocations, locktable.Revocation{
				Session: h.session.Life, Name: h.names[0], Token: h.token, Index: m.index, At: m.clock,
				By: b.By, Account: b.Account, Reason: b.Reason,
			})
		}
	}
	m.endHold(h, locktable.Broken, m.clock)
	m.grantFreedLocks()
}

func (m *Model) nominate(cmd *locktable.Nominate) locktable.Reply {
	s, reply, isNew := m.startRequest(&cmd.Request, "nominate", cmd.Token, cmd.Name)
	if !isNew {
		return reply
	}
	h := m.findSessionHold(s, cmd.Name, cmd.Token)
	switch {
	case h == nil:
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.NotHeld})
	case h.mode != locktable.Exclusive:
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.Invalid})
	}
	for _, w := range m.locks[cmd.Name].queue {
		if m.isWaiting(w) && (cmd.Successor == 0 || (cmd.Successor == w.session.Life.Index && cmd.Waiter == w.seq)) {
			h.successor = w
			m.emit(locktable.Effect{Kind: locktable.Nominated, Session: w.session.Life, Seq: w.seq, Name: cmd.Name})
			return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
		}
	}
	return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.Gone})
}

func (m *Model) ready(cmd *locktable.Ready) locktable.Reply {
	if cmd.Target == 0 {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, isNew := m.startRequest(&cmd.Request, "ready", cmd.Target)
	if !isNew {
		return reply
	}
	if w := s.waiters[cmd.Target]; w != nil && m.isWaiting(w) {
		for _, name := range w.req.Names {
			for _, h := range m.locks[name].holders {
				if m.isValid(h) && h.successor == w {
					m.emit(locktable.Effect{
						Kind:    locktable.SuccessorReady,
						Session: h.sessionRef(),
						Name:    name,
						Token:   h.token,
					})
					return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
				}
			}
		}
	}
	return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.Gone})
}

// handOver ends h and grants its locks to the nominated successor, ahead of any other waiters. It
// reports false and does nothing unless the successor can acquire all of its locks.
func (m *Model) handOver(h *hold) bool {
	w := h.successor
	if w == nil || !m.isWaiting(w) || w.claim.hasPeriod() {
		return false
	}
	if retriesFailed(w.req) && h.result.Outcome == locktypes.Succeeded {
		return false
	}
	for _, name := range w.req.Names {
		if !slices.Contains(h.names, name) && !m.canGrant(m.locks[name], w.req, w.queuePos) {
			return false
		}
	}
	if m.isDuplicateLease(w.req.Names, w.req.LeaseID) {
		return false
	}
	m.endHold(h, locktable.HandedOver, m.clock)
	m.grantWaiter(w)
	m.grantFreedLocks()
	return true
}
