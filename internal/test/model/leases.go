package model

import (
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

func leaseTTL(ttl time.Duration) bool { return ttl >= locktable.LeaseMin && ttl <= locktable.LeaseMax }

// lease returns the valid lease of this name, id and token, or nil.
func (m *Model) lease(name string, id session.ID, token uint64) *hold {
	m.settle(name)
	if h := m.hold(name, token); h != nil && h.client == nil && h.lease == id && id != (session.ID{}) && m.valid(h) {
		return h
	}
	return nil
}

// duplicate reports whether a grant must be rejected because one of its locks has a lease with this
// ID.
func (m *Model) duplicate(names []string, id session.ID) bool {
	if m.version < locktable.VersionMinHold || id == (session.ID{}) {
		return false
	}
	same := func(h *hold) bool { return h.client == nil && h.nobody == locktable.NotEnded && h.lease == id }
	return slices.ContainsFunc(names, func(name string) bool {
		return m.locks[name] != nil && slices.ContainsFunc(m.locks[name].holders, same)
	})
}

func (m *Model) renewLease(q *locktable.RenewLease) locktable.Reply {
	if !leaseTTL(q.TTL) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	h := m.lease(q.Name, q.ID, q.Token)
	if h == nil {
		return locktable.Reply{Code: locktable.Gone}
	}
	until := sum(m.clock, q.TTL)
	if h.broken != nil && until > sum(h.broken.At, h.broken.Grace) {
		return locktable.Reply{Code: locktable.BeingBroken, Token: h.token, Deadline: h.until}
	}
	if until > h.until {
		m.endsAt(h, until)
	}
	return locktable.Reply{Code: locktable.OK, Token: h.token, Deadline: h.until}
}

func (m *Model) releaseLease(q *locktable.ReleaseLease) locktable.Reply {
	h := m.lease(q.Name, q.ID, q.Token)
	if h == nil {
		return locktable.Reply{Code: locktable.Gone}
	}
	m.giveBack(h)
	return locktable.Reply{Code: locktable.OK, Token: q.Token}
}

func (m *Model) takeLease(q *locktable.TakeLease) locktable.Reply {
	if !leaseTTL(q.TTL) || len(q.Metadata) > session.MetadataMax || q.NewID == q.ID || q.NewID == (session.ID{}) || q.Token == 0 {
		return locktable.Reply{Code: locktable.Invalid}
	}
	previous := locktable.Ending{How: locktable.HandedOn, Token: q.Token}
	old := m.lease(q.Name, q.ID, q.Token)
	switch {
	case old == nil:
		return m.taken(q, previous)
	case m.clock < m.embargo:
		return locktable.Reply{Code: locktable.Embargo}
	case old.broken != nil:
		return locktable.Reply{Code: locktable.BeingBroken, Token: old.token, Deadline: old.until}
	case m.duplicate(old.names, q.NewID):
		return locktable.Reply{Code: locktable.AlreadyHeld}
	}
	account := old.account
	if q.For != nil && q.For.Name != account {
		if account = q.For.Name; m.full(account, q.For) {
			return locktable.Reply{Code: locktable.HoldQuota}
		}
	}
	m.revoked(old, locktable.HandedOn)
	m.remove(old)
	for _, name := range old.names {
		m.locks[name].last = previous
	}
	var slots map[string][]uint32
	if m.version >= locktable.VersionMinHold {
		slots = old.slots
	}
	r := m.grant(&hold{
		owner: old.owner, names: old.names, mode: old.mode, delay: old.delay, lease: q.NewID, takenFrom: old.token, value: old.value,
		count: old.count, account: account, slots: slots,
	}, q.TTL)
	r.Previous = previous
	return r
}

// taken answers a repeat of what took a lease over.
func (m *Model) taken(q *locktable.TakeLease, previous locktable.Ending) locktable.Reply {
	if l := m.locks[q.Name]; l != nil {
		for _, h := range l.holders {
			if h.takenFrom == q.Token && h.lease == q.NewID && m.valid(h) {
				return locktable.Reply{
					Code: locktable.Granted, Index: h.index, Token: h.token, Floor: m.floor(h, q.Name), Deadline: h.until,
					Previous: previous, Slot: h.slot(),
				}
			}
		}
	}
	return locktable.Reply{Code: locktable.Gone}
}
