package model

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// Clock returns the cluster time.
func (m *Model) Clock() time.Duration { return m.clock }

// Version returns the cluster version.
func (m *Model) Version() uint64 { return m.version }

// Counter returns the last token that was granted.
func (m *Model) Counter() uint64 { return m.counter }

// Lives iterates over the living sessions in the order in which they were opened.
func (m *Model) Lives() iter.Seq[session.Terms] {
	living := slices.SortedFunc(maps.Values(m.living), func(a, b *client) int { return cmp.Compare(a.Life.Index, b.Life.Index) })
	return func(yield func(session.Terms) bool) {
		for _, s := range living {
			if !yield(s.Terms) {
				return
			}
		}
	}
}

// Names returns the names of the locks that somebody holds or waits for, or that have a fixed number of slots, in their order.
func (m *Model) Names() []string {
	var names []string
	for name := range m.locks {
		if _, ok := m.Lock(name); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Lock returns the lock of this name; ok tells whether it is one of Names.
func (m *Model) Lock(name string) (v locktable.View, ok bool) {
	l := m.locks[name]
	if l == nil {
		return v, false
	}
	v = locktable.View{Name: name, Limit: l.limit, Fixed: l.fixed, Floor: l.floor, Queue: m.queued(l)}
	for _, h := range l.holders {
		if m.keepsOut(h) {
			v.Held++
		}
		if m.blocks(h) {
			v.Holders = append(v.Holders, viewHold(h, name))
		}
	}
	for _, w := range l.queue {
		if m.waiting(w) {
			v.Waiters = append(v.Waiters, locktable.Waiter{
				Session: w.client.Life, Seq: w.seq, Owner: w.ask.Owner, Mode: w.ask.Mode, Until: w.until, Names: w.ask.Names, Value: w.ask.Value,
				Priority: w.priority, Count: countOf(w.ask),
			})
		}
	}
	if len(v.Holders)+len(v.Waiters) == 0 && !l.fixed {
		return locktable.View{}, false
	}
	return v, true
}

func viewHold(h *hold, of string) locktable.Holder {
	v := locktable.Holder{
		Token: h.token, Owner: h.owner, Mode: h.mode, Levels: h.levels, Names: h.names, Lease: h.lease, Until: h.until, Ended: h.nobody, Value: h.value,
		Slots: h.slots[of], Broken: h.broken,
	}
	if h.client != nil && h.client.how == locktable.NotEnded {
		v.Session = h.client.Life
	} else if h.client != nil {
		v.Ended, v.Until, v.Value = h.client.how, h.takenUntil(), nil
	}
	return v
}

// Hold returns the names of the hold of this token, nil if there is none.
func (m *Model) Hold(token uint64) []string {
	if h := m.holds[token]; h != nil {
		return h.names
	}
	return nil
}

// Revocations returns the unexpired revocations of a live session, oldest first.
func (m *Model) Revocations(id session.ID) []locktable.Revocation {
	s := m.living[id]
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.revoked), func(r locktable.Revocation) bool {
		return m.clock >= r.At+locktable.RevocationRetention
	})
}

// CheckToken says what a token of a name is worth.
func (m *Model) CheckToken(name string, token uint64) locktable.Validity {
	switch h := m.hold(name, token); {
	case h != nil && m.valid(h):
		return locktable.Valid
	case m.locks[name] != nil && m.newest(m.locks[name]) != 0:
		return locktable.Past
	default:
		return locktable.Free
	}
}
