package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// deadline is the end of a lease, of a lock-delay, or of the limit of a wait. Those of one time end in the order of what they end.
type deadline struct {
	at           time.Duration
	index, token uint64 // token 0: of a wait
	end          func()
}

func (m *Model) schedule(d deadline) {
	if d.at == locktable.Forever {
		return
	}
	place, _ := slices.BinarySearchFunc(m.due, d, func(a, b deadline) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.index, b.index), cmp.Compare(a.token, b.token))
	})
	m.due = slices.Insert(m.due, place, d)
}

// endsAt schedules the end of a hold that no session has. By then it may have been renewed, or be gone.
func (m *Model) endsAt(h *hold, at time.Duration) {
	h.until = at
	m.schedule(deadline{at, h.index, h.token, func() {
		if m.holds[h.token] == h && h.until == at {
			how := locktable.Expired
			if h.broken != nil {
				how = locktable.Broken
			}
			if h.retainedAs != locktable.NotEnded {
				h.delay = 0
			}
			m.end(h, cmp.Or(h.nobody, h.retainedAs, how), at)
		}
	}})
}

// timesOut schedules the end of a wait's limit.
func (m *Model) timesOut(w *wait) {
	m.schedule(deadline{w.until, w.index, 0, func() {
		switch {
		case w.outcome.Code != 0 || w.client.waits[w.seq] != w:
		case w.client.how != locktable.NotEnded:
			m.drop(w)
		default:
			m.giveUp(w, locktable.TimedOut)
		}
	}})
}

// fireDue ends what is due, one after another, each at its own time.
func (m *Model) fireDue() {
	for len(m.due) > 0 && m.due[0].at <= m.clock {
		d := m.due[0]
		m.due = m.due[1:]
		m.now = max(m.now, d.at)
		d.end()
		m.promoteFreed()
	}
	m.now = m.clock
}
