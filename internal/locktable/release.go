package locktable

import (
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// findLock cleans up the named lock and returns it, or nil if it does not exist.
func (t *Table) findLock(name string) *lock {
	l := t.locks.byName[name]
	if l == nil || (!t.hasObsolete() && t.scans.deferred.len() == 0) {
		return l
	}
	t.cleanUp(l)
	return t.locks.byName[name]
}

// findSessionHold returns the session's hold with the given name and token, or nil. It checks the
// session because the token may belong to another client.
func (t *Table) findSessionHold(c *clientSession, name string, token uint64) *hold {
	l := t.findLock(name)
	if l == nil {
		return nil
	}
	if h := l.holder(token); h != nil && h.session == c {
		return h
	}
	return nil
}

func (t *Table) release(cmd *Release) Reply {
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindRelease, cmd.Token, cmd.Name))
	if !isNew {
		return reply
	}
	h := t.findSessionHold(c, cmd.Name, cmd.Token)
	if h == nil {
		return t.saveReply(c, cmd.Seq, Reply{Code: NotHeld})
	}
	reason, workEnd := releaseWorkEnd(cmd.Options)
	switch {
	case h.levels == 1 && reason == Released && cmd.options().Unused:
		t.undoGrant(c, cmd.Name, h.token)
	case h.levels > 1 || reason != Released || !t.handOver(h, workEnd):
		t.releaseLevel(h, reason, workEnd)
	}
	return t.saveReply(c, cmd.Seq, Reply{Code: OK, Token: cmd.Token})
}

// releaseLevel decrements the reentrancy count of a hold, and ends the hold if that was its last
// level.
func (t *Table) releaseLevel(h *hold, reason EndReason, workEnd *WorkEnd) {
	if h.levels > 1 {
		h.levels--
		t.touch(h)
		return
	}
	t.endHoldWith(h, reason, t.clock, workEnd)
	t.processFreed()
}

// cancel undoes another request of the session. The Cancel and the grant are both log entries, so
// they cannot race.
func (t *Table) cancel(cmd *Cancel) Reply {
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindCancel, cmd.Target, cmd.Name))
	if !isNew {
		return reply
	}
	if w := c.Held.bySeq[cmd.Target]; w != nil {
		if w.outcome.Code == 0 && t.cancelChecksName() && !containsName(cmd.Name, slices.Values(w.locks)) {
			return t.saveReply(c, cmd.Seq, Reply{Code: Invalid})
		}
		reply = t.waiterStatus(w)
		if reply.Code == Queued {
			t.failWaiter(w, Cancelled)
			t.processFreed()
			reply = w.outcome
		}
	} else {
		reply, isNew = t.checkSeq(c, cmd.Target, 0)
		if isNew {
			// The Cancel arrived before its target. Store a result for the target, so that the
			// target is not executed when it arrives.
			fingerprint := t.fingerprint
			t.fingerprint = 0 // The target's fingerprint is unknown.
			reply = t.saveReply(c, cmd.Target, Reply{Code: Cancelled})
			t.fingerprint = fingerprint
		}
	}
	granted := reply.Code == Reentered || reply.Code == Granted
	name := t.pools.resolve(cmd.Name, reply.Token)
	if granted && t.cancelChecksName() && t.nameMismatch(c, name, reply.Token) {
		return t.saveReply(c, cmd.Seq, Reply{Code: Invalid})
	}
	if reply.Code == Reentered {
		reply = t.undoReentry(c, cmd, reply.Token)
	}
	if reply.Code == Granted {
		t.undoGrant(c, name, reply.Token)
	}
	return t.saveReply(c, cmd.Seq, reply)
}

func containsName(name string, locks iter.Seq[*lock]) bool {
	for l := range locks {
		if l.name == name {
			return true
		}
	}
	return false
}

// nameMismatch reports whether the session has a hold with this token that does not include the
// name. Below cluster version 9 it searches only the newest holds, and counts them as steps from
// version 5 on.
func (t *Table) nameMismatch(c *clientSession, name string, token uint64) bool {
	if t.findsHoldsByToken() {
		h := t.holds.ofSessions.get(token)
		return h != nil && h.session == c && !containsName(name, h.locks)
	}
	h, n := c.Held.lastHold, 0
	for ; h != nil && h.token > token && n < MaxEntryRecords; n++ {
		h = h.prev
	}
	if t.cancelCountsSteps() {
		t.budget.chargeSteps(n)
	}
	return h != nil && h.token == token && !containsName(name, h.locks)
}

// undoGrant ends the hold of a canceled request or an unused grant, but never a newer hold. If the
// hold is a lease, its ID is not checked. The token is sufficient, because no other client has
// received the grant.
func (t *Table) undoGrant(c *clientSession, name string, token uint64) {
	l := t.findLock(name)
	if l == nil {
		return
	}
	h := l.holder(token)
	if h != nil && t.isValid(h) && (h.session == c || h.session == nil) {
		h.clearMinHold()
		var end HoldEnd // No work was done, so the next grant reports the same previous hold.
		if !t.undoneGrantKeepsPreviousHold() {
			end = HoldEnd{How: h.finalReason(Released), Token: h.token}
		}
		t.freeHold(h, Released, t.clock, nil, end)
		t.processFreed()
	}
}

// undoReentry releases the level that a canceled reentrant request added. It replaces the request's
// stored result with Cancelled, so that another Cancel does not release a second level.
func (t *Table) undoReentry(c *clientSession, cmd *Cancel, token uint64) Reply {
	if h := t.findSessionHold(c, cmd.Name, token); h != nil {
		t.releaseLevel(h, Released, nil)
	}
	reply := Reply{Code: Cancelled, Index: t.entry.index, Token: token}
	c.Replace(cmd.Target, encodeResult(&reply, 0))
	return reply
}

func (t *Table) setValue(cmd *SetValue) Reply {
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindSetValue, cmd.Token, cmd.Name))
	if !isNew {
		return reply
	}
	h := t.findSessionHold(c, cmd.Name, cmd.Token)
	if h == nil && cmd.LeaseID != (session.ID{}) {
		h = t.findLease(cmd.Name, cmd.LeaseID, cmd.Token)
	}
	if h == nil {
		return t.saveReply(c, cmd.Seq, Reply{Code: NotHeld})
	}
	t.setHoldValue(h, cmd.Value)
	return t.saveReply(c, cmd.Seq, Reply{Code: OK, Token: h.token})
}

// setHoldValue stores a copy of value in h.
func (t *Table) setHoldValue(h *hold, value []byte) {
	if h.extra == nil {
		h.extra = &holdExtra{}
	}
	h.extra.value = slices.Clone(value)
	t.touch(h)
	t.addDirtyBytes(len(value))
	t.out.emitHoldEvent(ValueSet, h, NotEnded, t.now, nil)
	t.notifyChanged(h)
}

// findLease returns the valid lease with the given name, ID and token, or nil. It never returns a
// key, whose ID is not secret.
func (t *Table) findLease(name string, id session.ID, token uint64) *hold {
	l := t.findLock(name)
	if l == nil {
		return nil
	}
	h := l.holder(token)
	if h == nil || h.session != nil || h.extras().leaseID != id || h.extras().isKey || !t.isValid(h) {
		return nil
	}
	return h
}

func (t *Table) renewLease(cmd *RenewLease) Reply {
	h := t.findLease(cmd.Name, cmd.ID, cmd.Token)
	if h == nil {
		return Reply{Code: Gone}
	}
	if t.embargoRejectsRenewals() && t.inEmbargo() {
		return Reply{Code: Embargo} // the lease may have ended since the backup, and have a successor
	}
	ttl := paddedTTL(cmd.TTL)
	if t.renewalExceedsGrace(h, ttl) {
		return Reply{Code: BeingBroken, Token: h.token, Deadline: h.extra.expiresAt}
	}
	if expiresAt := addSaturating(t.clock, ttl); expiresAt > h.extra.expiresAt {
		h.extra.expiresAt = expiresAt
		t.deadlines.move(h.extra.deadline, expiresAt)
		t.touch(h)
	}
	// The renewal may use a different TTL. Adjusting ttl lets queries derive the time of the
	// renewal.
	ttl = max(h.extra.expiresAt-t.clock, 1)
	if t.renewalUpdatesTTL() && ttl != h.extra.ttl {
		h.extra.ttl = ttl
		t.touch(h)
	}
	return Reply{Code: OK, Token: h.token, Deadline: h.extra.expiresAt}
}

func (t *Table) releaseLease(cmd *ReleaseLease) Reply {
	h := t.findLease(cmd.Name, cmd.ID, cmd.Token)
	if h == nil {
		return Reply{Code: Gone}
	}
	reason, workEnd := releaseWorkEnd(cmd.Options)
	if kept := h.details().workEnd; kept != nil {
		workEnd = kept // An operator frees a retained hold, whose work has already ended.
	}
	if cmd.After > 0 && h.details().breakMark == nil {
		t.retainLease(h, min(addSaturating(t.clock, cmd.After), h.extra.expiresAt), workEnd)
		t.processFreed()
		return Reply{Code: OK, Token: cmd.Token, Deadline: h.extra.expiresAt}
	}
	t.endHoldWith(h, reason, t.clock, workEnd)
	t.processFreed()
	return Reply{Code: OK, Token: cmd.Token}
}

// takeLease transfers a lease to a new holder. The grant bypasses the queue, because the locks are
// never free.
func (t *Table) takeLease(cmd *TakeLease) Reply {
	oldLease := t.findLease(cmd.Name, cmd.ID, cmd.Token)
	if oldLease == nil {
		return t.replayTakeover(cmd)
	}
	if t.inEmbargo() {
		return Reply{Code: Embargo}
	}
	if oldLease.details().breakMark != nil {
		return Reply{Code: BeingBroken, Token: oldLease.token, Deadline: oldLease.extra.expiresAt}
	}
	locks := slices.Collect(oldLease.locks)
	if t.leaseIDInUse(locks, cmd.NewID) {
		return Reply{Code: AlreadyHeld}
	}
	oldAccount := oldLease.extra.account
	if cmd.For != nil && (oldAccount == nil || oldAccount.Name != cmd.For.Name) &&
		t.accounts[cmd.For.Name].atHoldQuota(cmd.For) {
		return Reply{Code: HoldQuota}
	}
	old := oldLease.details()
	x := newHoldExtra(locks, oldLease.extra.delay, cmd.NewID, paddedTTL(cmd.TTL), oldLease.extra.value,
		slices.Clone(cmd.Metadata), newHoldDetails(old.count, old.limit, 0, old.claim))
	x.takenFrom = oldLease.token
	if t.takeoverKeepsSlots() {
		x.inheritSlots(oldLease)
	}
	t.detachLease(oldLease)
	x.account = oldAccount
	if cmd.For != nil {
		x.account = t.accountByName(cmd.For.Name)
	}
	r := t.grant(nil, oldLease.owner, oldLease.mode, locks, x)
	r.Previous, r.PreviousResult = HoldEnd{How: HandedOver, Token: oldLease.token}, Result{}
	return r
}

// detachLease ends a lease without freeing its locks. The caller must grant them to a new lease.
func (t *Table) detachLease(h *hold) {
	t.cancelDeadline(&h.extra.deadline)
	t.out.emitHoldEvent(HoldEnded, h, HandedOver, t.clock, nil) // before unindexLease clears the account
	t.recordRun(h, HandedOver, t.clock, nil)
	t.unindexLease(h)
	t.unindexPoolHold(h)
	t.out.notifyRevoked(h, HandedOver)
	t.out.recordHoldTime(h, t.clock, HandedOver)
	h.removed = true
	t.holds.count--
	t.touch(h)
	for l := range h.locks {
		l.remove(h)
		if l.expanded != nil {
			t.setLastEnd(l.expanded, h, HoldEnd{How: HandedOver, Token: h.token})
		}
	}
}

// replayTakeover returns the reply to a retry of a takeover that succeeded, and Gone otherwise.
func (t *Table) replayTakeover(cmd *TakeLease) Reply {
	l := t.locks.byName[cmd.Name]
	if l == nil {
		return Reply{Code: Gone}
	}
	h := t.holds.takeovers[cmd.Token]
	if h == nil || l.holder(h.token) != h || h.extra.leaseID != cmd.NewID || !t.isValid(h) {
		return Reply{Code: Gone}
	}
	return Reply{
		Code: Granted, Index: h.index, Token: h.token, Floor: t.floorOf(h, l),
		Deadline: h.extra.expiresAt, Slot: h.slot,
		Previous: HoldEnd{How: HandedOver, Token: cmd.Token},
	}
}
