package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// deadline is the scheduled end of a lease, a lock-delay, a wait or a ledger. Deadlines with the
// same time fire in order of log index and then token.
type deadline struct {
	at           time.Duration
	index, token uint64 // token is 0 for a wait, and both are 0 for a ledger
	fire         func()
}

func (m *Model) schedule(d deadline) {
	if d.at == locktable.Forever {
		return
	}
	i, _ := slices.BinarySearchFunc(m.deadlines, d, func(a, b deadline) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.index, b.index), cmp.Compare(a.token, b.token))
	})
	m.deadlines = slices.Insert(m.deadlines, i, d)
}

// scheduleHoldEnd schedules the end of a lease or lock-delay. The deadline has no effect if the
// hold has been renewed or removed by the time it fires.
func (m *Model) scheduleHoldEnd(h *hold, at time.Duration) {
	h.endTime = at
	m.schedule(deadline{at, h.index, h.token, func() {
		if m.holds[h.token] == h && h.endTime == at {
			reason := locktable.Expired
			if h.pendingBreak != nil {
				reason = locktable.Broken
			}
			if h.originalEndReason != locktable.NotEnded {
				h.lockDelay = 0
			}
			m.endHold(h, cmp.Or(h.delayReason, h.originalEndReason, reason), at)
		}
	}})
}

// scheduleTimeout schedules the timeout of a waiter.
func (m *Model) scheduleTimeout(w *waiter) {
	m.schedule(deadline{w.deadline, w.index, 0, func() {
		switch {
		case w.outcome.Code != 0 || w.session.waiters[w.seq] != w:
		case w.session.endReason != locktable.NotEnded:
			m.dropWaiter(w)
		case m.version >= locktable.VersionServices && m.isEmbargoed(w):
			m.failWaiter(w, locktable.Embargo)
		default:
			m.failWaiter(w, m.refusal(m.locks[w.req.Names[0]], w.claim, locktable.TimedOut))
		}
	}})
}

// isEmbargoed reports whether a waiter times out during the embargo, or before the grants that the
// embargo has deferred for a lock without holders.
func (m *Model) isEmbargoed(w *waiter) bool {
	return w.deadline < m.embargoEnd || (w.queuedAt < m.embargoEnd && slices.ContainsFunc(m.deferredLocks,
		func(l *lock) bool { return len(l.holders) == 0 && slices.Contains(l.queue, w) }))
}

// fireDue fires the deadlines that are due, in order. Each one runs with m.now set to its own time.
func (m *Model) fireDue() {
	for len(m.deadlines) > 0 && m.deadlines[0].at <= m.clock {
		d := m.deadlines[0]
		m.deadlines = m.deadlines[1:]
		m.now = max(m.now, d.at)
		d.fire()
		m.grantFreedLocks()
	}
	m.now = m.clock
}
