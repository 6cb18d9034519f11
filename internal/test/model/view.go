package model

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// Clock returns the cluster time.
func (m *Model) Clock() time.Duration { return m.clock }

// Version returns the cluster version.
func (m *Model) Version() uint64 { return m.version }

// LastToken returns the most recently granted token.
func (m *Model) LastToken() uint64 { return m.lastToken }

// LiveParams returns an iterator over the parameters of the live sessions, in the order in which
// they were opened.
func (m *Model) LiveParams() iter.Seq[session.Params] {
	live := slices.SortedFunc(maps.Values(m.sessions),
		func(a, b *sessionState) int { return cmp.Compare(a.Life.Index, b.Life.Index) })
	return func(yield func(session.Params) bool) {
		for _, s := range live {
			if !yield(s.Params) {
				return
			}
		}
	}
}

// Names returns the sorted names of the locks that have holders, waiters or a slot limit set by
// SetSlots.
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

// Lock returns a view of the named lock. It reports false if the name is not in [Model.Names].
func (m *Model) Lock(name string) (v locktable.View, ok bool) {
	l := m.locks[name]
	if l == nil {
		return v, false
	}
	v = locktable.View{
		Name: name, Limit: l.lowestLimit(l.ownLimits()), Fixed: l.hasExplicitLimit, Floor: l.floor,
		Queue: m.queueLen(l),
	}
	for _, h := range l.holders {
		if m.isHoldCounted(h) {
			v.Held++
		}
		if m.blocksLocks(h) {
			v.Holders = append(v.Holders, holderView(h, name))
		}
	}
	for _, w := range l.queue {
		if m.isWaiting(w) {
			v.Waiters = append(v.Waiters, locktable.Waiter{
				Session:  w.session.Life,
				Seq:      w.seq,
				Owner:    w.req.Owner,
				Mode:     w.req.Mode,
				Standby:  retriesFailed(w.req) || w.claim.hasPeriod(),
				Until:    w.deadline,
				Names:    w.req.Names,
				Value:    w.req.Value,
				Priority: w.priority,
				Count:    slotCount(w.req),
			})
		}
	}
	if len(v.Holders)+len(v.Waiters) == 0 && !l.hasExplicitLimit {
		return locktable.View{}, false
	}
	return v, true
}

func holderView(h *hold, name string) locktable.Holder {
	v := locktable.Holder{
		Token:    h.token,
		Owner:    h.owner,
		Mode:     h.mode,
		Levels:   h.reentryDepth,
		Names:    h.names,
		Lease:    h.lease,
		Until:    h.endTime,
		Ended:    h.delayReason,
		Value:    h.value,
		Slots:    h.slots[name],
		Broken:   h.pendingBreak,
		IsKey:    h.isKey,
		Restored: h.isKey && h.restored,
	}
	if h.endTime == locktable.Forever {
		v.Until = 0
	}
	if h.session != nil && h.session.endReason == locktable.NotEnded {
		v.Session = h.session.Life
	} else if h.session != nil {
		v.Ended = h.session.endReason
		v.Until = h.blockedUntil()
		v.Value = nil
	}
	return v
}

// HoldNames returns the lock names of the hold with this token, or nil if there is no such hold.
func (m *Model) HoldNames(token uint64) []string {
	if h := m.holds[token]; h != nil {
		return h.names
	}
	return nil
}

// Revocations returns the unexpired revocations of a live session, oldest first.
func (m *Model) Revocations(id session.ID) []locktable.Revocation {
	s := m.sessions[id]
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.revocations), func(r locktable.Revocation) bool {
		return m.clock >= r.At+locktable.RevocationRetention
	})
}

// CheckToken returns the validity of a token for the named lock. The token of a retained hold is
// not valid, and a lock that has no other holder is free.
func (m *Model) CheckToken(name string, token uint64) locktable.Validity {
	if h := m.findHold(name, token); h != nil && m.isValid(h) && !m.Retained(token) {
		return locktable.Valid
	}
	l := m.locks[name]
	if l == nil || m.newestToken(l) == 0 || (len(l.holders) == 1 && m.Retained(l.holders[0].token)) {
		return locktable.Free
	}
	return locktable.StaleToken
}
