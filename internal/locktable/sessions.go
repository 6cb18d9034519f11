package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

func (t *Table) open(cmd *Open) Reply {
	if cmd.For != nil && cmd.For.Sessions > 0 && t.sessions.FindByID(cmd.ID) == nil &&
		t.accountByName(cmd.For.Name).Sessions >= int(cmd.For.Sessions) {
		return Reply{Code: SessionQuota}
	}
	c, created := t.sessions.open(t.entry.index, cmd)
	if created {
		t.assignAccount(c, cmd.For)
		t.touch(&c.Held)
		t.out.addEffect(Effect{Kind: Opened, Session: c.Ref()})
	}
	return Reply{Code: OK, Index: c.Ref().Index}
}

func (t *Table) closeSession(cmd *Close) Reply {
	c := t.sessions.Find(cmd.Session)
	if c == nil {
		return Reply{Code: SessionUnknown}
	}
	reason := Closed
	if cmd.options().Lost {
		reason = Expired
	}
	t.endSession(c, reason)
	t.collectEnded()
	return Reply{Code: OK}
}

func (t *Table) expire(cmd *Expire) Reply {
	reason := Expired
	if cmd.Waiters {
		reason = Closed
	}
	for i, ref := range cmd.Lives { // the sessions to end
		if c := t.sessions.Find(ref); c != nil && (!cmd.Waiters || c.Held.onlyWaits()) {
			if states := cmd.options().Liveness; len(states) > 0 {
				c.Held.liveness = locktypes.LivenessState(states[i])
			}
			t.endSession(c, reason)
		}
	}
	t.collectEnded()
	return Reply{Code: OK}
}

// onlyWaits reports whether the session has queued requests but no holds. Ending such a session
// does not take a lock from any client.
func (h *holdings) onlyWaits() bool { return h.queued > 0 && h.holds == 0 }

// OnlyWaits reports whether the session is live and has queued requests but no holds.
func (t *Table) OnlyWaits(ref session.Ref) bool {
	c := t.sessions.Find(ref)
	return c != nil && c.Held.onlyWaits()
}

// endSession marks a session as ended. Its holds and waiters become obsolete immediately, and
// collectEnded removes their records.
func (t *Table) endSession(c *clientSession, reason EndReason) {
	t.subtractSessionUsage(c)
	t.sessions.End(c, session.End{How: uint8(reason), Index: t.entry.index, Clock: t.clock})
	t.touch(&c.Held)
	t.out.addEffect(Effect{Kind: Ended, Session: c.Ref(), How: reason})
}

// collectEnded removes the records of ended sessions, as far as the entry's budget allows. It
// processes sessions in the order in which they ended, and each session's records in the order of
// their creation. Grants are batched, so that a lock is not scanned again for every removed record.
func (t *Table) collectEnded() {
	for t.hasBudget(cleanupBudget) {
		c := t.sessions.OldestEnded()
		if c == nil {
			break
		}
		h, w := c.Held.firstHold, c.Held.firstWaiter
		switch {
		case h != nil && (w == nil || h.index <= w.index()):
			t.endIfOrphaned(h)
		case w != nil:
			t.dropWaiter(w)
		case len(c.Held.revocations) > 0:
			t.dropOldestRevocation(c)
		default:
			c.Held.removed = true
			t.touch(&c.Held)
			t.sessions.forget(c)
		}
		t.processFreedBatchV1()
	}
	t.processFreed()
}

// endOf returns the end reason and end time of a hold that is no longer valid.
func (t *Table) endOf(h *hold) (EndReason, time.Duration) {
	if h.session != nil {
		e := h.session.End()
		return EndReason(e.How), e.Clock
	}
	if h.isRetained() {
		return h.details().retainedReason, h.extra.expiresAt
	}
	if h.details().breakMark != nil {
		return Broken, h.extra.expiresAt // The lease expired because the break prevented its renewal.
	}
	return Expired, h.extras().expiresAt
}

// incarnate starts a new incarnation of the cluster; see [Incarnate]. It changes nothing if the
// command has the ID of the current incarnation.
func (t *Table) incarnate(cmd *Incarnate) Reply {
	if cmd.Incarnation == t.issuer.incarnation {
		return Reply{Code: OK, Token: t.issuer.lastToken}
	}
	seed := t.issuer.seedFor(cmd)
	if seed > MaxSeed {
		return Reply{Code: Invalid}
	}
	if !t.issuer.isUnused() {
		embargo := cmd.Wait
		if embargo < 0 {
			embargo = MinEmbargo
			for params := range t.sessions.LiveParams() {
				embargo = max(embargo, params.TTL)
			}
		}
		t.issuer.startEmbargo(addSaturating(t.clock, embargo), cmd.ResetEmbargo)
	}
	t.issuer.incarnate(cmd.Incarnation, seed, session.End{How: uint8(Forgotten), Index: t.entry.index, Clock: t.clock})
	for params := range t.sessions.LiveParams() {
		t.out.addEffect(Effect{Kind: Ended, Session: params.Life, How: Forgotten})
	}
	for c := range t.sessions.Live() {
		t.subtractSessionUsage(c)
	}
	t.sessions.EndAll(t.issuer.incarnationEnd)
	return Reply{Code: OK, Token: t.issuer.lastToken}
}
