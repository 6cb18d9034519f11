package history

import (
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// minutesMost is how many minutes are remembered, with the one that has begun.
const minutesMost = 61

// Minute is what happened within a minute, to one lock or to all.
type Minute struct {
	Waited, Held time.Duration // of all who waited and of all who held a lock, added up
	Longest      time.Duration // wait that has ended
	Granted      int           // of a lock, since the first wait for it that is remembered
}

// minutes are the last ones of cluster time.
type minutes struct {
	ring             [minutesMost]Minute // that of a time is the one at time/time.Minute
	at               time.Duration       // until which they are counted
	waiting, holding int                 // since then
}

// now returns the minute until which they are counted.
func (m *minutes) now() *Minute { return m.of(m.at) }

func (m *minutes) of(at time.Duration) *Minute { return &m.ring[at/time.Minute%minutesMost] }

// oldest returns when the first minute began that is still known at a time.
func oldest(at time.Duration) time.Duration {
	return max(at.Truncate(time.Minute)-(minutesMost-1)*time.Minute, 0)
}

// advance counts until a time.
func (m *minutes) advance(to time.Duration) {
	if first := oldest(to); m.at < first {
		*m = minutes{at: first, waiting: m.waiting, holding: m.holding}
	}
	for m.at < to {
		end := min(m.at.Truncate(time.Minute)+time.Minute, to)
		m.now().Waited += time.Duration(m.waiting) * (end - m.at)
		m.now().Held += time.Duration(m.holding) * (end - m.at)
		if m.at = end; end%time.Minute == 0 {
			*m.now() = Minute{}
		}
	}
}

// held adds a hold to the minutes in which it was there.
func (m *minutes) held(from, to time.Duration) {
	for from = max(from, oldest(m.at)); from < min(to, m.at); {
		end := min(from.Truncate(time.Minute)+time.Minute, to, m.at)
		m.of(from).Held += end - from
		from = end
	}
}

// ended takes how long somebody has waited.
func (m *minutes) ended(wait time.Duration) { m.now().Longest = max(m.now().Longest, wait) }

// sum returns the sums of this minute and of so many before.
func (m *minutes) sum(before int) (s Minute) {
	for i := range before + 1 {
		if at := m.at - time.Duration(i)*time.Minute; at >= 0 {
			one := m.of(at)
			s.Waited += one.Waited
			s.Held += one.Held
			s.Granted += one.Granted
			s.Longest = max(s.Longest, one.Longest)
		}
	}
	return s
}

// Count takes how many hold and wait after an entry. It is called for every entry, before Apply and also where that is not needed.
func (l *Log) Count(t Table, events []locktable.Event) {
	if !l.begun {
		return
	}
	l.all.advance(t.Clock())
	l.all.holding, l.all.waiting = t.Totals()
	for i := range events {
		switch e := &events[i]; e.Kind {
		case locktable.HoldBegan:
			l.all.ended(e.Waited)
		case locktable.WaitFailed:
			l.all.ended(e.At - e.Since)
		default:
		}
	}
}

// Timeline returns the last hour in minutes, the oldest first and the one that has begun last: of a lock whose present holders have held it since
// these cluster times, or of all locks if it has no name. There are fewer minutes if no more are known. Last is how much of the last one is over.
func (l *Log) Timeline(now time.Time, name string, holders []time.Duration) (timeline []Minute, last time.Duration) {
	clock := l.calendar.clusterTime(now)
	known, since := l.all, l.since
	if e := l.waits.byName[name]; e != nil {
		known, since = e.value.minutes, e.value.from
	} else if name != "" {
		q := queue{minutes: minutes{at: clock}}
		l.remember(&q, name)
		known, since = q.minutes, q.from
	}
	known.advance(clock)
	for _, from := range holders {
		known.held(from, clock)
	}
	timeline = make([]Minute, min(l.minutesAgo(now, clock, since)+1, minutesMost))
	for at := clock; at >= max(since.Truncate(time.Minute), oldest(clock)); at -= time.Minute {
		if i := len(timeline) - 1 - l.minutesAgo(now, clock, at); i >= 0 {
			timeline[i] = *known.of(at)
		}
	}
	return timeline, clock - max(clock.Truncate(time.Minute), l.since)
}

// minutesAgo returns how many minutes lie between a cluster time and now, with those in which cluster time stood still.
func (l *Log) minutesAgo(now time.Time, clock, at time.Duration) int {
	began := at.Truncate(time.Minute)
	stood := max(now.Sub(l.TimeOf(began))-(clock-began), 0) // less if the time of day was set back
	return int(clock/time.Minute - at/time.Minute + (stood+time.Minute/2)/time.Minute)
}
