package history

import (
	"iter"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// Table is the subset of [locktable.Table] that a Log reads.
type Table interface {
	Clock() time.Duration
	Queued(name string) int
	Lock(name string, limit int) (locktable.View, bool)
	Queues() iter.Seq2[string, int]
	Totals() (holds, waits int)
}

// Log holds one node's recent lock history.
type Log struct {
	started   bool
	startTime time.Duration // cluster time of the first Apply
	wallClock wallClock
	holds     holdStore
	waits     waitStore
	allLocks  minuteRing
	standbys  standbys
}

// Started reports whether Apply has been called.
func (l *Log) Started() bool { return l.started }

// ShouldApply reports whether a log entry with these events must be passed to Apply. It returns
// false for about half of all entries, which saves the caller from reading the wall clock for them.
func (l *Log) ShouldApply(events []locktable.Event) bool {
	for i := range events {
		if e := &events[i]; e.Kind != locktable.HoldStarted || l.contended(e) {
			return true
		}
	}
	return !l.started
}

// contended reports whether the lock of the grant event e has waiters, or had any recently.
func (l *Log) contended(e *locktable.Event) bool {
	return e.Waited > 0 || l.waits.byName[e.Name] != nil
}

// Apply records the events of an entry at wall-clock time now. The table must be in the state after
// that entry. Apply must be called for every entry for which [Log.ShouldApply] returns true.
func (l *Log) Apply(now time.Time, t Table, events []locktable.Event) {
	clock := t.Clock()
	l.wallClock.observe(clock, now)
	if !l.started {
		l.start(clock, t)
	}
	for i := range events {
		e := &events[i]
		if e.Kind != locktable.HoldEnded && l.standbys.includes(e) {
			if l.waits.byName[e.Name] != nil {
				l.setWaiting(e.Name, clock, 0, t)
			}
			continue
		}
		switch e.Kind {
		case locktable.HoldEnded:
			l.holds.add(e)
			if entry := l.waits.get(e.Name); entry != nil {
				entry.value.advance(clock)
				entry.value.addHold(l.observed(e.Since), e.At)
			}
		case locktable.HoldStarted:
			if l.contended(e) {
				isCounted := l.waits.byName[e.Name] == nil // by the backfill of new statistics
				stats := l.setWaiting(e.Name, clock, t.Queued(e.Name), t)
				if !isCounted {
					stats.addGrant(clock)
				}
				stats.addWait(e.Waited)
			}
		case locktable.WaitStarted:
			l.setWaiting(e.Name, clock, t.Queued(e.Name), t)
		case locktable.WaitFailed:
			l.endWait(e, clock, t)
		default: // other events change neither holders nor waiters
		}
	}
}

// endWait records a wait that has failed, or has got an item of a pool. A standby alone creates no
// statistics, because thousands of jobs would displace those of the contended locks.
func (l *Log) endWait(e *locktable.Event, now time.Duration, t Table) {
	waiting := t.Queued(e.Name)
	switch {
	case !wasStandby(e):
		stats := l.setWaiting(e.Name, now, waiting, t)
		stats.addWait(e.At - e.Since)
		if !e.IsFailedWait() {
			stats.addGrant(now)
		}
	case waiting > 0 || l.waits.byName[e.Name] != nil:
		l.setWaiting(e.Name, now, waiting, t)
	}
}

// setWaiting records the current number of waiters of a lock, and returns the lock's statistics.
func (l *Log) setWaiting(name string, now time.Duration, waiting int, t Table) *lockStats {
	var stats *lockStats
	if e := l.waits.get(name); e != nil {
		stats = &e.value
		stats.advance(now)
	} else {
		stats = l.waits.add(name, now)
		l.backfill(stats, name)
		v, _ := t.Lock(name, MaxHolds)
		for i := range v.Holders {
			stats.addGrant(v.Holders[i].Since)
		}
	}
	stats.waiters = waiting
	return stats
}

// backfill adds the recorded holds of a lock to its statistics.
func (l *Log) backfill(stats *lockStats, name string) {
	var holds iter.Seq[*Hold]
	holds, stats.completeSince = l.holds.list(name)
	for h := range holds {
		stats.addHold(l.observed(h.Since), h.EndedAt)
		stats.addGrant(h.Since)
	}
}

func (l *Log) start(clock time.Duration, t Table) {
	l.started, l.startTime = true, clock
	l.holds.init()
	l.holds.completeSince = clock
	l.waits.init()
	l.allLocks.updatedAt = clock
	for name, waiting := range t.Queues() {
		if v, _ := t.Lock(name, 1); len(v.Waiters) > 0 && isStandby(&v.Waiters[0]) {
			l.standbys.set(name, waiting)
		} else {
			l.setWaiting(name, clock, waiting, t)
		}
	}
	l.countAll(t)
}

// Holds returns the most recently ended holds of a lock, oldest first, and the cluster time from
// which the list is complete.
func (l *Log) Holds(name string) (holds []Hold, completeSince time.Duration) {
	recorded, completeSince := l.holds.list(name)
	for h := range recorded {
		holds = append(holds, *h)
	}
	return holds, completeSince
}

// Top returns up to limit locks with the highest total wait time, and the period covered. That
// period is Window, or less if the Log started more recently.
func (l *Log) Top(now time.Time, limit int) (top []Waits, window time.Duration) {
	clock := l.wallClock.clusterTime(now)
	return l.waits.top(clock, limit), min(clock-l.startTime, Window)
}

// TimeOf returns the wall-clock time that corresponds to a cluster time.
func (l *Log) TimeOf(cluster time.Duration) time.Time { return l.wallClock.timeOf(cluster) }
