package history

import (
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// maxMinutes is the number of minutes kept, including the current one.
const maxMinutes = 61

// Minute holds the statistics of one minute, for one lock or for all locks.
type Minute struct {
	Waited, Held time.Duration // total wait time and total hold time
	Longest      time.Duration // longest wait that ended in this minute
	Granted      int           // number of grants
}

// minuteRing holds the statistics of the most recent minutes of cluster time.
type minuteRing struct {
	ring             [maxMinutes]Minute // indexed by minute modulo maxMinutes
	updatedAt        time.Duration      // the statistics are complete up to this time
	waiters, holders int                // current number of waiters and holders
}

// current returns the minute that contains m.updatedAt.
func (m *minuteRing) current() *Minute { return m.bucket(m.updatedAt) }

func (m *minuteRing) bucket(at time.Duration) *Minute { return &m.ring[at/time.Minute%maxMinutes] }

// oldestMinute returns the start of the oldest minute that is retained at the given time.
func oldestMinute(at time.Duration) time.Duration {
	return max(at.Truncate(time.Minute)-(maxMinutes-1)*time.Minute, 0)
}

// advance accumulates wait and hold time up to the given time.
func (m *minuteRing) advance(to time.Duration) {
	if first := oldestMinute(to); m.updatedAt < first {
		*m = minuteRing{updatedAt: first, waiters: m.waiters, holders: m.holders}
	}
	for m.updatedAt < to {
		end := min(m.updatedAt.Truncate(time.Minute)+time.Minute, to)
		m.current().Waited += time.Duration(m.waiters) * (end - m.updatedAt)
		m.current().Held += time.Duration(m.holders) * (end - m.updatedAt)
		m.updatedAt = end
		if end%time.Minute == 0 {
			*m.current() = Minute{}
		}
	}
}

// addHold adds a hold to the minutes that it overlaps.
func (m *minuteRing) addHold(from, to time.Duration) {
	for from = max(from, oldestMinute(m.updatedAt)); from < min(to, m.updatedAt); {
		end := min(from.Truncate(time.Minute)+time.Minute, to, m.updatedAt)
		m.bucket(from).Held += end - from
		from = end
	}
}

// addGrant counts a grant at the given time, if its minute is still retained.
func (m *minuteRing) addGrant(at time.Duration) {
	if at >= oldestMinute(m.updatedAt) {
		m.bucket(at).Granted++
	}
}

// addWait records the duration of a wait that has ended.
func (m *minuteRing) addWait(wait time.Duration) {
	m.current().Longest = max(m.current().Longest, wait)
}

// sum returns the totals of the current minute and the given number of preceding minutes.
func (m *minuteRing) sum(precedingMinutes int) (s Minute) {
	for i := range precedingMinutes + 1 {
		if at := m.updatedAt - time.Duration(i)*time.Minute; at >= 0 {
			minute := m.bucket(at)
			s.Waited += minute.Waited
			s.Held += minute.Held
			s.Granted += minute.Granted
			s.Longest = max(s.Longest, minute.Longest)
		}
	}
	return s
}

// Count records the total number of holders and waiters after a log entry. Call it before Apply,
// and call it for every entry, even if ShouldApply returns false.
func (l *Log) Count(t Table, events []locktable.Event) {
	if !l.started {
		return
	}
	l.allLocks.advance(t.Clock())
	l.standbys.granted = l.standbys.granted[:0]
	for i := range events {
		switch e := &events[i]; {
		case e.Kind == locktable.HoldEnded:
		case e.Code == locktable.Skipped: // the waiters that remain are not standbys
			l.standbys.set(e.Name, 0)
		case l.standbys.includes(e):
			l.standbys.set(e.Name, t.Queued(e.Name))
			if e.Kind == locktable.HoldStarted {
				l.standbys.granted = append(l.standbys.granted, e.Name)
			}
		case e.Kind == locktable.HoldStarted:
			l.allLocks.addWait(e.Waited)
		case e.IsFailedWait() && !wasStandby(e):
			l.allLocks.addWait(e.At - e.Since)
		}
	}
	l.countAll(t)
}

func (l *Log) countAll(t Table) {
	holders, waiters := t.Totals()
	l.allLocks.holders, l.allLocks.waiters = holders, max(waiters-l.standbys.total, 0)
}

// Timeline returns per-minute statistics for the last hour, from the oldest minute to the current
// one. It returns fewer minutes if the history is shorter. The second result is the elapsed part of
// the current minute.
//
// An empty name selects all locks. For a single lock, holdStarts lists the cluster times at which
// its current holds started.
func (l *Log) Timeline(
	now time.Time, name string, holdStarts []time.Duration,
) (timeline []Minute, partialMinute time.Duration) {
	clock := l.wallClock.clusterTime(now)
	ring, since := l.allLocks, l.startTime
	if e := l.waits.byName[name]; e != nil {
		ring, since = e.value.minuteRing, e.value.completeSince
	} else if name != "" {
		stats := lockStats{updatedAt: clock}
		l.backfill(&stats, name)
		ring, since = stats.minuteRing, stats.completeSince
	}
	ring.advance(clock)
	for _, from := range holdStarts {
		ring.addHold(l.observed(from), clock)
	}
	timeline = make([]Minute, min(l.minutesAgo(now, clock, since)+1, maxMinutes))
	for at := clock; at >= max(since.Truncate(time.Minute), oldestMinute(clock)); at -= time.Minute {
		if i := len(timeline) - 1 - l.minutesAgo(now, clock, at); i >= 0 {
			timeline[i] = *ring.bucket(at)
		}
	}
	return timeline, clock - max(clock.Truncate(time.Minute), l.startTime)
}

// observed returns the time from which a hold counts in the statistics. They do not cover the time
// before the history started, so an earlier part of the hold would inflate the averages.
func (l *Log) observed(since time.Duration) time.Duration { return max(since, l.startTime) }

// minutesAgo returns the number of minutes between a cluster time and now, including those during
// which cluster time was paused.
func (l *Log) minutesAgo(now time.Time, clock, at time.Duration) int {
	start := at.Truncate(time.Minute)
	// The clock difference is negative if the wall clock was set back; treat that as no pause.
	paused := max(now.Sub(l.TimeOf(start))-(clock-start), 0)
	return int(clock/time.Minute - at/time.Minute + (paused+time.Minute/2)/time.Minute)
}
