package locktable

import "time"

// This file implements Acquire.MinHold, which requires cluster version 5.
//
// A hold with a minimum is an ordinary session hold until it is released or its session ends. If
// the minimum has not passed by then, the hold is retained: it becomes a lease without an owner,
// with the same token and slot numbers, that expires when the minimum passes. Only then is the end
// of the hold reported. A break, a handover or a Cancel ends a hold regardless of its minimum.

// withMinimum extends the minimum in x, which may be nil, to at least minHold from now. It also
// copies the session's metadata, because a retained hold outlives the session. Copying it here
// charges the bytes to the Acquire, which a full node can reject, and not to the Release.
func (t *Table) withMinimum(x *holdExtra, c *clientSession, minHold time.Duration) *holdExtra {
	if minHold == 0 {
		return x
	}
	if x == nil {
		x = &holdExtra{}
	}
	if x.details == nil {
		x.details = &holdDetails{}
	}
	x.details.minUntil = max(x.details.minUntil, addSaturating(t.clock, minHold))
	x.metadata = effectiveMetadata(x.metadata, c)
	t.addDirtyBytes(len(x.metadata))
	return x
}

// minimum returns the cluster time until which a session hold would be retained, or zero.
func (h *hold) minimum() time.Duration {
	if s := h.details(); s.broken == nil {
		return s.minUntil
	}
	return 0
}

// retained reports whether h is a lease that only enforces the minimum of a former session hold.
func (h *hold) retained() bool { return h.details().retainedAs != NotEnded }

// mustRetain reports whether a hold that ended at the given time has a minimum that outlasts both
// the present and its lock-delay.
func (t *Table) mustRetain(h *hold, reason EndReason, at time.Duration) bool {
	until := h.minimum()
	if until <= t.now || reason == Broken || reason == HandedOver {
		return false
	}
	return !isAbnormal(reason) || addSaturating(at, h.extra.delay) < until
}

// retain converts a session hold into a lease that expires when its minimum passes. The lease
// counts against the quotas of the session and its account, like any lease the session acquired.
func (t *Table) retain(h *hold, reason EndReason) {
	c, x, until := h.session, h.extra, h.minimum()
	for l := range h.locks {
		if l.shared != nil {
			l.shared.unindexHold(h)
		}
	}
	c.Held.unlinkHold(h)
	t.addSessionUsage(c, -1, 0)
	t.clearHolderState(h)
	h.session, h.levels = nil, 1
	x.details.retainedAs = reason
	x.lease, x.ttl = c.Ref().ID.RetainedLease(h.token), until-h.since
	if !isAbnormal(reason) {
		x.delay = 0
	}
	x.acquirer = c.Ref().Index
	c.Held.leases++
	if a := c.Held.account; a != nil {
		// The account of an ended session may have been replaced.
		x.account = t.accountByName(a.Name)
		t.addUsage(x.account, 0, 1, 0)
	}
	t.leaseIDs.add(h, 1)
	t.setHoldDeadline(h, until)
	t.touch(h)
}

// dropMinimum lets the hold end without being retained.
func (h *hold) dropMinimum() {
	if h.details().minUntil != 0 {
		h.extra.details.minUntil = 0
	}
}

// blockedUntil returns the cluster time until which an invalid hold, whose end has not been
// processed yet, blocks its locks because of its lock-delay or its minimum.
func (t *Table) blockedUntil(h *hold) time.Duration {
	reason, at := t.endOf(h)
	if isAbnormal(reason) && !h.retained() {
		at = addSaturating(at, h.extras().delay)
	}
	return max(at, h.minimum())
}
