package locktable

import "github.com/lockd/lockd/session"

// LeaseCount returns how many leases count for a session. CountLeases adds n to that number.
func (t *Table) LeaseCount(life session.Life) int     { return t.sessions.Find(life).Held.leases }
func (t *Table) CountLeases(life session.Life, n int) { t.sessions.Find(life).Held.leases += n }

// Forgotten returns a waiter that every one of its locks admits, and that none of them has left to be looked at: nobody would ever grant it.
func (t *Table) Forgotten() *Waiter {
	if t.clock < t.embargo || t.unsettled() {
		return nil
	}
	for _, l := range t.locks {
		if l.shared == nil {
			continue
		}
		for w := range l.shared.queue.all {
			if t.waiting(w) && t.admitted(w, nil) {
				v := viewWait(w)
				return &v
			}
		}
	}
	return nil
}
