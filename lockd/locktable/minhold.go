package locktable

import "time"

// This file implements Acquire.MinHold, which requires cluster version 5.
//
// A hold with a minimum is an ordinary session hold until it is released or its session ends. If
// the minimum has not passed by then, the hold is retained: it becomes a lease without an owner,
// with the same token and slot numbers, that expires when the minimum passes. Only then is the end
// of the hold reported. A break, a handover or a Cancel ends a hold regardless of its minimum.

// withMinimum extends the minimum in x, which may be nil, to at least minHold from now. It also
// copies the session's metadata, which a retained hold outlives. Copying it here charges the bytes
// to the Acquire, which a full node can reject, and not to the Release.
func (t *Table) withMinimum(x *extra, c *client, minHold time.Duration) *extra {
	if minHold == 0 {
		return x
	}
	if x == nil {
		x = &extra{}
	}
	if x.steering == nil {
		x.steering = &steering{}
	}
	x.steering.minUntil = max(x.steering.minUntil, addUntil(t.clock, minHold))
	x.metadata = metadataOf(x.metadata, c)
	t.grown(len(x.metadata))
	return x
}

// minimum returns the cluster time until which a session hold would be retained, or zero.
func (h *hold) minimum() time.Duration {
	if s := h.steered(); s.broken == nil {
		return s.minUntil
	}
	return 0
}

// retained reports whether h is a lease that only enforces the minimum of a former session hold.
func (h *hold) retained() bool { return h.steered().retainedAs != NotEnded }

// mustRetain reports whether a hold that ended at the given time has a minimum that outlasts both
// the present and its lock-delay.
func (t *Table) mustRetain(h *hold, how How, at time.Duration) bool {
	until := h.minimum()
	if until <= t.now || how == Broken || how == HandedOn {
		return false
	}
	return !badly(how) || addUntil(at, h.extra.delay) < until
}

// retain converts a session hold into a lease that expires when its minimum passes. The lease
// counts against the quotas of the session and its account, like any lease the session acquired.
func (t *Table) retain(h *hold, how How) {
	c, x, until := h.client, h.extra, h.minimum()
	for l := range h.locks {
		if l.shared != nil {
			l.shared.leave(h)
		}
	}
	c.Held.unchain(h)
	t.countOf(c, -1, 0)
	t.unsteer(h)
	h.client, h.levels = nil, 1
	x.steering.retainedAs = how
	x.lease, x.ttl = c.Life().ID.RetainedLease(h.token), until-h.since
	if !badly(how) {
		x.delay = 0
	}
	x.acquirer = c.Life().Index
	c.Held.leases++
	if a := c.Held.account; a != nil {
		x.account = t.accountNamed(a.Name) // the account of a dead session may have been replaced
		t.count(x.account, 0, 1, 0)
	}
	t.leaseIDs.add(h, 1)
	t.alarmHold(h, until)
	t.touch(h)
}

// dropMinimum lets the hold end without being retained.
func (h *hold) dropMinimum() {
	if h.steered().minUntil != 0 {
		h.extra.steering.minUntil = 0
	}
}

// takenUntil returns how long an invalid hold, whose end has not been processed yet, keeps its
// names taken through its lock-delay or its minimum.
func (t *Table) takenUntil(h *hold) time.Duration {
	how, at := t.endOf(h)
	if badly(how) && !h.retained() {
		at = addUntil(at, h.more().delay)
	}
	return max(at, h.minimum())
}
