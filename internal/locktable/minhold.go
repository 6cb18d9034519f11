package locktable

import "time"

// This file implements minimum hold times (Acquire.MinHold), which require cluster version 5.
//
// A hold with a minimum hold time is an ordinary session hold until it is released or its session
// ends. If that happens too early, the hold is retained: it becomes a lease without an owner, with
// the same token and slot numbers. The lease expires when the minimum hold time has passed, and the
// end of the hold is reported at that point. A break, a handover or a Cancel ends a hold regardless
// of its minimum hold time.
//
// A delayed release (ReleaseLease.After) puts a lease into the same retained state.

// withMinHold extends the minimum hold time in x, which may be nil, to at least minHold from now.
// It also copies the session's metadata, because a retained hold outlives the session. The copy is
// made now so that its bytes are charged to the Acquire, which a node that is out of memory can
// reject. A Release cannot be rejected.
func (t *Table) withMinHold(x *holdExtra, c *clientSession, minHold time.Duration, retryFailed bool) *holdExtra {
	if minHold == 0 {
		return x
	}
	if x == nil {
		x = &holdExtra{}
	}
	if x.details == nil {
		x.details = &holdDetails{}
	}
	// A re-entry cannot suspend a minimum hold time that already applies.
	x.details.retryFailed = retryFailed && (x.details.retryFailed || x.details.minHoldEnd == 0)
	x.details.minHoldEnd = max(x.details.minHoldEnd, addSaturating(t.clock, minHold))
	x.metadata = effectiveMetadata(x.metadata, c)
	t.addDirtyBytes(len(x.metadata))
	return x
}

// retainUntil returns the cluster time until which a session hold would be retained, or zero.
func (h *hold) retainUntil() time.Duration {
	if s := h.details(); s.breakMark == nil && !s.retryFailed {
		return s.minHoldEnd
	}
	return 0
}

// isRetained reports whether h is a lease that exists only to enforce the minimum hold time of a
// former session hold, or the delay of a delayed release.
func (h *hold) isRetained() bool { return h.details().retainedReason != NotEnded }

// mustRetain reports whether a hold that ended at endTime must be retained. That is the case if its
// minimum hold time has not passed yet and lasts longer than its lock-delay.
func (t *Table) mustRetain(h *hold, reason EndReason, endTime time.Duration) bool {
	minHoldEnd := h.retainUntil()
	if minHoldEnd <= t.now || reason == Broken || reason == HandedOver {
		return false
	}
	return !isAbnormal(reason) || addSaturating(endTime, h.extra.delay) < minHoldEnd
}

// retain converts a session hold into a lease that expires when its minimum hold time has passed.
// The lease counts against the quotas of the session and its account, like any lease that the
// session acquired.
func (t *Table) retain(h *hold, reason EndReason, endTime time.Duration, workEnd *WorkEnd) {
	c := h.session
	x := h.extra
	minHoldEnd := h.retainUntil()
	for l := range h.locks {
		if l.expanded != nil {
			l.expanded.owners.addHold(h, -1)
		}
	}
	t.unlinkHold(h)
	t.holds.clearHolderState(h)
	h.session, h.levels = nil, 1
	x.details.retainedReason = reason
	x.leaseID, x.ttl = c.Ref().ID.RetainedLease(h.token), minHoldEnd-h.since
	if !isAbnormal(reason) {
		x.delay = 0
	}
	x.acquirer = c.Ref().Index
	c.Held.leases++
	if a := c.Held.account; a != nil {
		// Look the account up again. If the session has ended, its account may have been removed
		// from the table and created again.
		x.account = t.accountByName(a.Name)
		t.addUsage(x.account, 0, 1, 0)
	}
	t.holds.leaseIDs.add(h, 1)
	t.setHoldDeadline(h, minHoldEnd)
	t.keepWorkEnd(h, reason, endTime, workEnd)
	t.touch(h)
}

// retainLease takes a lease away from its holder and keeps its locks until the cluster time until.
// The lease gets a new ID, so that a late renewal or release cannot change it.
func (t *Table) retainLease(h *hold, until time.Duration, workEnd *WorkEnd) {
	x := h.extra
	t.out.notifyRevoked(h, Released)
	kept := h.details().workEnd // The lease may already be retained.
	t.holds.clearHolderState(h)
	d := h.mutableDetails()
	d.retainedReason, d.workEnd = Released, kept
	t.holds.leaseIDs.add(h, -1)
	x.leaseID = x.leaseID.RetainedLease(h.token)
	t.holds.leaseIDs.add(h, 1)
	x.delay = 0
	x.ttl = until - h.since
	x.expiresAt = until
	t.deadlines.move(x.deadline, until)
	t.keepWorkEnd(h, Released, t.clock, workEnd)
	t.touch(h)
}

// clearMinHold lets the hold end without being retained.
func (h *hold) clearMinHold() {
	if h.details().minHoldEnd != 0 {
		h.extra.details.minHoldEnd = 0
	}
}

// blockedUntil returns the cluster time until which an invalid hold blocks its locks because of its
// lock-delay or its minimum hold time. It applies to a hold whose end has not been processed yet.
func (t *Table) blockedUntil(h *hold) time.Duration {
	reason, endTime := t.endOf(h)
	if isAbnormal(reason) && !h.isRetained() {
		endTime = addSaturating(endTime, h.extras().delay)
	}
	return max(endTime, h.retainUntil())
}
