package locktable

import "github.com/lockd/lockd/session"

// LeaseCount returns the number of leases that count against a session.
func (t *Table) LeaseCount(ref session.Ref) int { return t.sessions.Find(ref).Held.leases }

// AddLeaseCount adds n to the number of leases that count against a session.
func (t *Table) AddLeaseCount(ref session.Ref, n int) { t.sessions.Find(ref).Held.leases += n }

// StrandedWaiter returns a waiter that is eligible for a grant but would never get it: all its
// locks admit it, but none of them has a deferred scan that includes it. It returns nil if there is
// no such waiter.
func (t *Table) StrandedWaiter() *Waiter {
	if t.inEmbargo() || t.hasObsoleteRecordsV1() {
		return nil
	}
	for _, l := range t.locks.byName {
		if l.expanded == nil {
			continue
		}
		for w := range l.expanded.queue.all {
			if t.isWaiting(w) && t.admittedExcept(w, nil) {
				v := waiterView(w)
				return &v
			}
		}
	}
	return nil
}

// IsInRetryDelay reports whether the first waiter of a lock is a run that is examined again when its
// retry delay ends.
func (t *Table) IsInRetryDelay(name string) bool {
	w := t.locks.byName[name].expanded.queue.first()
	return t.retryTime(name, w.extras().claim) != 0 && w.extras().recheckAt != 0
}

// PoolTimers returns the number of pools that need a tick now or later.
func (t *Table) PoolTimers() int { return len(t.pools.timers) }
