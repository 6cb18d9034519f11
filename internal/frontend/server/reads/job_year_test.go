package reads

import (
	"fmt"
	"math/rand/v2"
	"sort"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/seeds"
)

// TestYearOfJobs runs one crontab on five hosts for a simulated year.
func TestYearOfJobs(t *testing.T) {
	seeds.Run(t, seeds.Count(t, 10, 2), func(t *testing.T, seed uint64) {
		y := newYear(t, seed)
		y.addJob("30 2 * * *", "Europe/Berlin", 0, func(c time.Time) bool { return c.Hour() == 2 && c.Minute() == 30 })
		y.addJob("0 0 * * mon-fri", "America/Santiago", 0, func(c time.Time) bool {
			return c.Hour() == 0 && c.Minute() == 0 && c.Weekday() != time.Saturday && c.Weekday() != time.Sunday
		})
		y.addJob("45 1,14 * * *", "Australia/Lord_Howe", 2, func(c time.Time) bool {
			return (c.Hour() == 1 || c.Hour() == 14) && c.Minute() == 45
		})
		y.run()
		for _, job := range y.jobs {
			job.checkPeriods()
		}
		t.Log(y.seen)
		for _, event := range []string{
			"failure", "crash", "hang", "outage", "leader change", "late report", "other work", "retry", "skipped",
			"run failed", "run blocked", "period over", "clock ahead", "missed", "overdue", "hung", "failed",
		} {
			if y.seen[event] == 0 {
				t.Errorf("the year had no %q", event)
			}
		}
	})
}

// A yearJob computes its periods from the readings of a wall clock, without package schedule.
type yearJob struct {
	*year
	name, schedule string
	attempts       uint32
	periods        []*yearPeriod
}

type yearPeriod struct {
	start, end           time.Time
	runs                 int
	completions          int  // runs that have finished their work
	isRecorded           bool // the cluster has stored a success
	mayRepeat            bool // a run has finished its work, but could not report that
	isDisturbed          bool // something other than a skip has ended a request, or a run has failed
	hasRequest           bool
	isAlerted            bool
	failedAt, recordedAt time.Time
}

func (y *year) addJob(expression, zoneName string, attempts uint32, isScheduled func(reading time.Time) bool) {
	zone, err := time.LoadLocation(zoneName)
	if err != nil {
		y.t.Fatal(err)
	}
	job := &yearJob{year: y, name: zoneName, schedule: expression + " " + zoneName, attempts: attempts}
	y.jobs = append(y.jobs, job)
	const step = 15 * time.Minute
	var highest time.Time
	var calls []time.Time
	for at := yearStart.AddDate(0, 0, -30); at.Before(yearEnd.AddDate(0, 0, 30)); at = at.Add(step) {
		_, offset := at.In(zone).Zone()
		reading := at.Add(time.Duration(offset) * time.Second)
		isFirst := false
		for highest = later(highest, reading.Add(-2*time.Hour)); highest.Before(reading); {
			highest = highest.Add(step)
			isFirst = isFirst || isScheduled(highest)
		}
		if isFirst {
			if n := len(job.periods); n > 0 {
				job.periods[n-1].end = at
			}
			job.periods = append(job.periods, &yearPeriod{start: at})
		}
		if (isFirst || isScheduled(reading)) && at.After(yearStart) && at.Before(yearEnd) {
			calls = append(calls, at) // also at the second occurrence of a time
		}
	}
	for _, at := range calls {
		job.scheduleHosts(at)
	}
}

func (job *yearJob) periodAt(t time.Time) *yearPeriod {
	return job.periods[sort.Search(len(job.periods), func(i int) bool { return job.periods[i].start.After(t) })-1]
}

// scheduleHosts starts the job on each host when its clock shows the time at.
func (job *yearJob) scheduleHosts(at time.Time) {
	hosts := 5
	if job.chance(0.05) {
		hosts = job.rand.IntN(2)
	}
	for range hosts {
		skew, delay, nodeSkew := job.within(-5*time.Second, 5*time.Second), job.within(0, time.Second), time.Duration(0)
		if job.chance(0.03) {
			skew = job.within(-30*time.Hour, 30*time.Hour)
			if skew < 0 && job.chance(0.5) {
				nodeSkew = skew // The node runs on the same machine.
			}
		}
		if job.chance(0.1) {
			delay = job.within(0, 11*time.Hour)
		}
		h := &yearHost{job: job, startedAt: at.Add(delay), nodeSkew: nodeSkew}
		h.period = job.periodAt(h.startedAt.Add(time.Second))
		job.at(h.startedAt.Add(-skew), h.request)
	}
	if job.chance(0.1) {
		job.at(at.Add(job.within(-time.Minute, 10*time.Minute)), job.doOtherWork)
	}
}

// checkAlerts compares the job's status with what has happened.
func (job *yearJob) checkAlerts(d *locktable.JobDetails) {
	runningFor := time.Duration(0)
	if d.Running.Token != 0 {
		runningFor = job.clock - d.Running.Since
	}
	health, current := jobHealthAt(d, runningFor, job.now), job.periodAt(job.now)
	job.seen[health.status.String()]++
	if current.isRecorded && health.status.Failing() && d.Running.Token == 0 && d.Outcome == locktypes.Succeeded {
		job.t.Fatalf("%s at %v: the period has succeeded, but the status is %v", job.name, job.now, health.status)
	}
	isLate := job.now.Sub(current.start) > 2*time.Hour && uint64(current.start.UnixMilli()) >= d.Schedule.Since
	if !current.isRecorded && isLate && d.Running.Token == 0 && !health.status.Failing() {
		job.t.Fatalf("%s at %v: the period has no success, but the status is %v", job.name, job.now, health.status)
	}
	current.isAlerted = current.isAlerted || health.status.Failing()
	if health.missed == 0 {
		return
	}
	p := job.periodAt(time.UnixMilli(int64(health.missed) - 1))
	if p.isRecorded && !p.isDisturbed && p.recordedAt.Before(p.end) {
		job.t.Fatalf("%s at %v: the period of %v has succeeded, but counts as missed", job.name, job.now, p.start)
	}
	// One alert covers the periods that were missed in a row.
	for !p.isRecorded && p.start.After(yearStart) {
		p.isAlerted, p = true, job.periodAt(p.start.Add(-1))
	}
}

func (job *yearJob) checkPeriods() {
	successes := 0
	for _, p := range job.periods {
		name := fmt.Sprintf("%s at %v", job.name, p.start)
		switch {
		case p.isRecorded:
			successes++
		case successes == 0 || p.start.After(yearEnd.AddDate(0, 0, -5)):
		case !p.isAlerted:
			job.t.Errorf("%s: the period has neither a success nor an alert", name)
		case p.hasRequest && !p.isDisturbed:
			job.t.Errorf("%s: the period has no success, although no host has reported a problem", name)
		}
	}
	job.seen["successes"] += successes
	if successes < len(job.periods)/2 {
		job.t.Errorf("%s: only %d of %d periods have succeeded", job.name, successes, len(job.periods))
	}
}

func (y *year) chance(p float64) bool { return y.rand.Float64() < p }

func (y *year) within(low, high time.Duration) time.Duration {
	return (low + time.Duration(y.rand.Int64N(int64(high-low)))).Truncate(time.Millisecond)
}

func newYear(t *testing.T, seed uint64) *year {
	y := &year{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), table: locktable.NewTable(), now: yearStart, term: 1,
		hosts: map[uint64]*yearHost{}, seen: map[string]int{},
	}
	y.apply(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	return y
}
