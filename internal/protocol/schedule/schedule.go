package schedule

import (
	"cmp"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/netresearch/go-cron"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// maxEarlyStart limits the time by which a scheduler may start a job before its scheduled time.
const maxEarlyStart = time.Second

// A Schedule is the result of [Parse]. It is safe for concurrent use.
type Schedule struct {
	interval time.Duration // 0 for a cron expression
	spec     *cron.SpecSchedule
	// zone is nil if the schedule names none. If it differs from spec.Location, spec computes
	// readings of a wall clock, which are represented as times in UTC.
	zone *time.Location
	// known has the last results of PeriodAt, because a list of jobs needs the same few repeatedly.
	known atomic.Pointer[[4]locktypes.Period]
}

// HasZone reports whether s names a time zone. Otherwise, its periods may not begin at the time at
// which the scheduler starts the job.
func (s *Schedule) HasZone() bool { return s.zone != nil }

// RunPeriod returns the period of a run that a scheduler has started at t. It reports false if s has
// no scheduled time in the years before or after t.
func (s *Schedule) RunPeriod(t time.Time) (locktypes.Period, bool) {
	p, ok := s.PeriodAt(t)
	if end := time.UnixMilli(int64(p.End)); ok && end.Sub(t) <= min(maxEarlyStart, p.Length()/10) {
		return s.PeriodAt(end)
	}
	return p, ok
}

// PeriodAt returns the period that contains t. Its second result is that of [Schedule.RunPeriod].
func (s *Schedule) PeriodAt(t time.Time) (locktypes.Period, bool) {
	known := cmp.Or(s.known.Load(), &[4]locktypes.Period{})
	for _, p := range known {
		if int64(p.Start) <= t.UnixMilli() && t.UnixMilli() < int64(p.End) {
			return p, true
		}
	}
	start, end := s.bounds(t.Truncate(time.Second))
	if start.Unix() <= 0 || !end.After(t) {
		return locktypes.Period{}, false
	}
	p := locktypes.Period{Start: uint64(start.UnixMilli()), End: uint64(end.UnixMilli())}
	s.known.Store(&[...]locktypes.Period{p, known[0], known[1], known[2]})
	return p, true
}

func (s *Schedule) bounds(t time.Time) (start, end time.Time) {
	switch {
	case s.interval != 0:
		start = time.Unix(t.Unix()-t.Unix()%int64(s.interval/time.Second), 0)
		return start, start.Add(s.interval)
	case s.zone == nil || s.zone == s.spec.Location:
		return s.spec.Prev(t.Add(time.Second)), s.spec.Next(t)
	}
	reading := s.highestReading(t)
	return s.firstTimeOf(s.spec.Prev(reading.Add(time.Second))), s.firstTimeOf(s.spec.Next(reading))
}

// highestReading returns the highest reading that the zone's wall clock has had until t.
func (s *Schedule) highestReading(t time.Time) time.Time {
	reading := s.reading(t)
	if change, _ := t.In(s.zone).ZoneBounds(); !change.IsZero() {
		if before := s.reading(change.Add(-time.Second)); before.After(reading) {
			return before
		}
	}
	return reading
}

func (s *Schedule) reading(t time.Time) time.Time { return t.UTC().Add(s.offset(t)) }

func (s *Schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// firstTimeOf returns the first time at which the zone's wall clock shows at least the reading.
func (s *Schedule) firstTimeOf(reading time.Time) time.Time {
	const day = 24 * time.Hour // exceeds every offset, and contains at most one change of it
	before, after := reading.Add(-s.offset(reading.Add(-day))), reading.Add(-s.offset(reading.Add(day)))
	switch {
	case s.reading(before).Equal(reading):
		return before
	case s.reading(after).Equal(reading):
		return after
	}
	gapEnd, _ := before.In(s.zone).ZoneBounds()
	return gapEnd
}

func (s *Schedule) hasEveryHour() bool { return hasAll(s.spec.Hour, 0, 23) }

// isEvenlySpaced reports whether each period of s contains one scheduled time of any time zone. Some
// zones differ from UTC by a part of an hour.
func (s *Schedule) isEvenlySpaced() bool {
	const sixty = 1<<60 - 1
	minutes := s.spec.Minute & sixty
	step := 60 / bits.OnesCount64(minutes)
	isEven := (minutes<<step|minutes>>(60-step))&sixty == minutes
	return isEven && (step == 1 || bits.OnesCount64(s.spec.Second&sixty) == 1) &&
		s.hasEveryHour() && hasAll(s.spec.Dom, 1, 31) && hasAll(s.spec.Month, 1, 12) && hasAll(s.spec.Dow, 0, 6)
}

// hasAll reports whether a field of a cron expression includes all values from first to last.
func hasAll(field uint64, first, last uint) bool {
	mask := uint64(1)<<(last+1) - uint64(1)<<first
	return field&mask == mask
}
