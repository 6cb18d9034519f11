package history

import (
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// maxMinutes is the number of minutes kept, including the current one.
const maxMinutes = 61

// Minute holds the statistics of one minute, for one lock or for all locks.
type Minute struct {
	Waited, Held time.Duration // totals over all waiters and all holders
	Longest      time.Duration // longest wait that ended in this minute
	Granted      int           // grants of the lock since its first recorded wait
}

// minuteRing holds the statistics of the most recent minutes of cluster time.
type minuteRing struct {
	ring             [maxMinutes]Minute // indexed by minute modulo maxMinutes
	at               time.Duration      // the statistics are complete up to this time
	waiting, holding int                // current number of waiters and holders
}

// current returns the minute that contains m.at.
func (m *minuteRing) current() *Minute { return m.bucket(m.at) }

func (m *minuteRing) bucket(at time.Duration) *Minute { return &m.ring[at/time.Minute%maxMinutes] }

// oldest returns the start of the oldest minute that is retained at the given time.
func oldest(at time.Duration) time.Duration {
	return max(at.Truncate(time.Minute)-(maxMinutes-1)*time.Minute, 0)
}

// advance accumulates wait and hold time up to the given time.
func (m *minuteRing) advance(to time.Duration) {
	if first := oldest(to); m.at < first {
		*m = minuteRing{at: first, waiting: m.waiting, holding: m.holding}
	}
	for m.at < to {
		end := min(m.at.Truncate(time.Minute)+time.Minute, to)
		m.current().Waited += time.Duration(m.waiting) * (end - m.at)
		m.current().Held += time.Duration(m.holding) * (end - m.at)
		if m.at = end; end%time.Minute == 0 {
			*m.current() = Minute{}
		}
	}
}

// addHold adds a hold to the minutes that it overlaps.
func (m *minuteRing) addHold(from, to time.Duration) {
	for from = max(from, oldest(m.at)); from < min(to, m.at); {
		end := min(from.Truncate(time.Minute)+time.Minute, to, m.at)
		m.bucket(from).Held += end - from
		from = end
	}
}

// addWait records the duration of a wait that has ended.
func (m *minuteRing) addWait(wait time.Duration) {
	m.current().Longest = max(m.current().Longest, wait)
}

// sum returns the totals of the current minute and the given number of preceding minutes.
func (m *minuteRing) sum(before int) (s Minute) {
	for i := range before + 1 {
		if at := m.at - time.Duration(i)*time.Minute; at >= 0 {
			minute := m.bucket(at)
			s.Waited += minute.Waited
			s.Held += minute.Held
			s.Granted += minute.Granted
			s.Longest = max(s.Longest, minute.Longest)
		}
	}
	return s
}

// Count records the total number of holders and waiters after an entry. Call it for every entry,
// before Apply, even if Needs returns false.
func (l *Log) Count(t Table, events []locktable.Event) {
	if !l.started {
		return
	}
	l.all.advance(t.Clock())
	l.all.holding, l.all.waiting = t.Totals()
	for i := range events {
		switch e := &events[i]; e.Kind {
		case locktable.HoldStarted:
			l.all.addWait(e.Waited)
		case locktable.WaitFailed:
			l.all.addWait(e.At - e.Since)
		default:
		}
	}
}

// Timeline returns per-minute statistics for the last hour, from the oldest minute to the current
// one. It returns fewer minutes if the history is shorter. The second result is the elapsed part of
// the current minute.
//
// An empty name selects all locks. For a single lock, holders lists the cluster times at which its
// current holds started.
func (l *Log) Timeline(now time.Time, name string, holders []time.Duration) (timeline []Minute, last time.Duration) {
	clock := l.wall.clusterTime(now)
	ring, since := l.all, l.since
	if e := l.waits.byName[name]; e != nil {
		ring, since = e.value.minuteRing, e.value.from
	} else if name != "" {
		stats := lockStats{minuteRing: minuteRing{at: clock}}
		l.backfill(&stats, name)
		ring, since = stats.minuteRing, stats.from
	}
	ring.advance(clock)
	for _, from := range holders {
		ring.addHold(from, clock)
	}
	timeline = make([]Minute, min(l.minutesAgo(now, clock, since)+1, maxMinutes))
	for at := clock; at >= max(since.Truncate(time.Minute), oldest(clock)); at -= time.Minute {
		if i := len(timeline) - 1 - l.minutesAgo(now, clock, at); i >= 0 {
			timeline[i] = *ring.bucket(at)
		}
	}
	return timeline, clock - max(clock.Truncate(time.Minute), l.since)
}

// minutesAgo returns the number of minutes between a cluster time and now, including those during
// which cluster time was paused.
func (l *Log) minutesAgo(now time.Time, clock, at time.Duration) int {
	start := at.Truncate(time.Minute)
	// The difference is negative if the wall clock was set back.
	paused := max(now.Sub(l.TimeOf(start))-(clock-start), 0)
	return int(clock/time.Minute - at/time.Minute + (paused+time.Minute/2)/time.Minute)
}
