package model

import (
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// extendMinHold keeps the locks of a session hold unavailable for at least minHold from now.
func (m *Model) extendMinHold(h *hold, minHold time.Duration) {
	if minHold > 0 {
		h.minUntil = max(h.minUntil, addSaturating(m.clock, minHold))
	}
}

// Retained reports whether the hold with this token has ended and remains only to enforce its
// minimum hold time.
func (m *Model) Retained(token uint64) bool {
	h := m.holds[token]
	return h != nil && h.retainedAs != locktable.NotEnded
}

// blockedUntil returns the time until which the hold of an ended session keeps its locks
// unavailable.
func (h *hold) blockedUntil() time.Duration {
	until := h.session.endedAt
	if isAbnormal(h.session.endReason) {
		until = addSaturating(until, h.delay)
	}
	if h.broken == nil {
		until = max(until, h.minUntil)
	}
	return until
}

// retain converts an ending session hold into a lease if its minimum hold time outlasts its
// lock-delay. It reports whether the hold was converted.
func (m *Model) retain(h *hold, reason locktable.EndReason, at time.Duration) bool {
	switch {
	case h.session == nil,
		h.broken != nil,
		reason == locktable.Broken,
		reason == locktable.HandedOver,
		h.minUntil <= m.now:
		return false
	case !isAbnormal(reason):
		h.delay = 0
	case addSaturating(at, h.delay) >= h.minUntil:
		return false
	}
	id := h.session.Life.ID
	for i := range 8 {
		id[15-i] ^= byte(h.token >> (8 * i))
	}
	delete(h.session.holds, h.token)
	h.lease, h.account, h.retainedAs = id.Fingerprint(), h.session.account, reason
	h.session, h.levels, h.parent, h.successor = nil, 1, 0, nil
	m.scheduleHoldEnd(h, h.minUntil)
	return true
}
