package model

import "github.com/lockd/lockd/internal/locktable"

// usage counts an account's live sessions, their holds and waiters, and its leases.
func (m *Model) usage(name string) (u locktable.AccountUsage) {
	u.Name = name
	for _, s := range m.sessions {
		if s.account != name {
			continue
		}
		u.Sessions++
		u.Holds += len(s.holds)
		for _, w := range s.waiters {
			if w.outcome.Code == 0 {
				u.Waits++
			}
		}
	}
	for _, h := range m.holds {
		if h.session == nil && h.delayReason == locktable.NotEnded && h.account == name {
			u.Holds++
		}
	}
	return u
}

// Usage returns the usage of the named accounts, omitting those with no sessions and no holds.
func (m *Model) Usage(names ...string) (all []locktable.AccountUsage) {
	for _, name := range names {
		if u := m.usage(name); u.Sessions+u.Holds > 0 {
			all = append(all, u)
		}
	}
	return all
}

// atHoldQuota reports whether an account has reached its hold quota. Waiters count toward the
// quota, because each may become a hold.
func (m *Model) atHoldQuota(name string, quota *locktable.Account) bool {
	u := m.usage(name)
	return quota != nil && quota.Holds > 0 && u.Holds+u.Waits >= int(quota.Holds)
}
