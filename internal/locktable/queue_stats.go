package locktable

import (
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// Queued returns the number of requests that are queued for a lock. It includes the requests of
// ended sessions until their records are removed, which makes it cheap enough to call after every
// entry.
func (t *Table) Queued(name string) int {
	if l := t.locks.byName[name]; l != nil && l.expanded != nil {
		return l.expanded.queue.len()
	}
	return 0
}

// Queues iterates over the names of the locks that have waiters, with the result of [Table.Queued]
// for each.
func (t *Table) Queues() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		if t.sessions.queued == 0 {
			return
		}
		for l := range t.locks.catalog.allFrom("") {
			if n := t.Queued(l.name); n > 0 && !yield(l.name, n) {
				return
			}
		}
	}
}

// Ahead returns the number of requests that are ahead of the session's request in a lock's queue. A
// request for several slots counts once per slot. If the session is not waiting for the lock, Ahead
// counts the whole queue.
func (t *Table) Ahead(name string, ref session.Ref) int {
	l := t.locks.byName[name]
	if l == nil || l.expanded == nil {
		return 0
	}
	if c := t.sessions.Find(ref); c != nil {
		for w := c.Held.firstWaiter; w != nil; w = w.next {
			if slices.Contains(w.locks, l) { // A finished waiter has no locks.
				return l.expanded.queue.demandBefore(w.pos).slots
			}
		}
	}
	return l.expanded.queue.demandBefore(maxPosition).slots
}
