package model

import (
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// extendMinimum keeps the names of a session hold taken for at least minHold from now.
func (m *Model) extendMinimum(h *hold, minHold time.Duration) {
	if minHold > 0 {
		h.minUntil = max(h.minUntil, sum(m.clock, minHold))
	}
}

// Retained reports whether the hold of a token has ended and only its minimum keeps it.
func (m *Model) Retained(token uint64) bool {
	h := m.holds[token]
	return h != nil && h.retainedAs != locktable.NotEnded
}

// takenUntil returns how long the hold of a dead session keeps its names taken.
func (h *hold) takenUntil() time.Duration {
	until := h.client.at
	if bad(h.client.how) {
		until = sum(until, h.delay)
	}
	if h.broken == nil {
		until = max(until, h.minUntil)
	}
	return until
}

// retain converts an ending session hold into a lease if its minimum outlasts its lock-delay. It
// reports whether it did.
func (m *Model) retain(h *hold, how locktable.How, at time.Duration) bool {
	switch {
	case h.client == nil, h.broken != nil, how == locktable.Broken, how == locktable.HandedOn, h.minUntil <= m.now:
		return false
	case !bad(how):
		h.delay = 0
	case sum(at, h.delay) >= h.minUntil:
		return false
	}
	id := h.client.Life.ID
	for i := range 8 {
		id[15-i] ^= byte(h.token >> (8 * i))
	}
	delete(h.client.holds, h.token)
	h.lease, h.account, h.retainedAs = id.Fingerprint(), h.client.account, how
	h.client, h.levels, h.parent, h.successor = nil, 1, 0, nil
	m.endsAt(h, h.minUntil)
	return true
}
