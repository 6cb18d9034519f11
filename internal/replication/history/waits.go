package history

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Window is the period over which waits are summed. Its start is rounded down to a whole minute.
const Window = 5 * time.Minute

const (
	maxContendedLocks = 2048 // maximum number of locks with wait statistics
	evictionSample    = 8    // number of entries considered for eviction
)

// Waits holds the wait statistics of a lock for the last Window.
type Waits struct {
	Name    string
	Waited  time.Duration // total time of all waiters, including current ones
	Longest time.Duration // longest wait that has ended
	Granted int           // number of grants, with at most MaxHolds from before the first wait
}

// waitStore keeps statistics for the locks with the highest wait times.
type waitStore struct{ lru[lockStats] }

// lockStats holds the statistics of a lock that has or had waiters.
type lockStats struct {
	minuteRing
	// completeSince is the time since which the hold times are complete.
	completeSince time.Duration
}

// windowTotal returns the totals for the last Window.
func (stats *lockStats) windowTotal() Minute { return stats.sum(int(Window / time.Minute)) }

// add creates the entry for a lock that has had no waiters so far.
func (w *waitStore) add(name string, now time.Duration) *lockStats {
	if len(w.byName) == maxContendedLocks {
		w.evict(now)
	}
	e := w.lru.add(name)
	e.value.updatedAt = now
	return &e.value
}

// evict removes the entry with the lowest wait time among the least recently used ones. Plain LRU
// eviction would remove a stuck lock, which has waiters but no events.
func (w *waitStore) evict(now time.Duration) {
	var victim *entry[lockStats]
	minCost := time.Duration(0)
	for range evictionSample {
		e := w.get(w.oldest().name)
		e.value.advance(now)
		if cost := e.value.windowTotal().Waited; victim == nil || cost < minCost {
			victim, minCost = e, cost
		}
	}
	w.remove(victim)
}

// top returns up to limit locks with the highest total wait time.
func (w *waitStore) top(now time.Duration, limit int) []Waits {
	var all []Waits
	for name, e := range w.byName {
		stats := e.value
		stats.advance(now)
		if s := stats.windowTotal(); s.Waited > 0 {
			all = append(all, Waits{Name: name, Waited: s.Waited, Longest: s.Longest, Granted: s.Granted})
		}
	}
	slices.SortFunc(all,
		func(a, b Waits) int { return cmp.Or(cmp.Compare(b.Waited, a.Waited), strings.Compare(a.Name, b.Name)) })
	return all[:min(len(all), limit)]
}
