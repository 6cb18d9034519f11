package reads

import (
	"cmp"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/schedule"
)

// jobHealth is the part of a job's row that depends on the time. Its times are Unix times in
// milliseconds, or 0.
type jobHealth struct {
	status locktypes.JobStatus
	due    uint64 // time after which the job is overdue, or hung if it is running
	missed uint64 // end of the last period without a success
}

// jobHealthAt evaluates a monitored job at the time now, when its run in progress, if there is one,
// has lasted for runningFor.
func jobHealthAt(d *locktable.JobDetails, runningFor time.Duration, now time.Time) jobHealth {
	h, isRunning, runStart := jobHealth{due: request.UnixMilli(d.Due)}, d.Running.Token != 0, now.Add(-runningFor)
	isMissed := false
	if s, current, ok := currentPeriod(d.Schedule.Text, now); ok {
		pending, run := firstPendingPeriod(s, &d.Schedule, current), d.Schedule.Running
		h.due, h.missed = startDue(s, d, pending), d.Schedule.Missed
		if run.End != 0 {
			h.due = max(run.End, request.UnixMilli(runStart.Add(locktypes.Slack(run.Length()))))
		}
		if run.Start <= pending.Start && pending.Start < run.End {
			pending.Start = run.End // The period is not missed while its run may still succeed.
		}
		isMissed = pending.Start < current.Start
		if isMissed {
			h.missed = current.Start
		}
	} else if isRunning && h.due != 0 {
		h.due = max(h.due, request.UnixMilli(runStart.Add(cmp.Or(d.Interval, locktable.DefaultJobInterval))))
	}
	isFailureCurrent := !isMissed || request.UnixMilli(d.Last.Ended) >= h.missed
	switch isLate := h.due != 0 && request.UnixMilli(now) > h.due; {
	case isLate && isRunning:
		h.status = locktypes.JobHung
	case isFailureCurrent && d.Outcome == locktypes.Failed:
		h.status = locktypes.JobFailed
	case isFailureCurrent && d.Outcome == locktypes.Interrupted:
		h.status = locktypes.JobInterrupted
	case isMissed:
		h.status = locktypes.JobMissed
	case isLate:
		h.status = locktypes.JobOverdue
	case isRunning:
		h.status = locktypes.JobRunning
	case d.Outcome == locktypes.Succeeded:
		h.status = locktypes.JobSucceeded
	}
	return h
}

// currentPeriod parses a job's schedule, and reports false if the job has none.
func currentPeriod(text string, now time.Time) (s *schedule.Schedule, p locktypes.Period, ok bool) {
	if text == "" {
		return nil, p, false
	}
	s, err := schedule.Parse(text)
	if err != nil {
		return nil, p, false
	}
	p, ok = s.PeriodAt(now)
	return s, p, ok
}

// firstPendingPeriod returns the period after the job's last success, or else its first period. It
// ignores the successes that a fast clock has dated after the current period.
func firstPendingPeriod(s *schedule.Schedule, job *locktable.JobSchedule, current locktypes.Period) locktypes.Period {
	var last uint64
	for _, p := range job.Successes {
		if p.Start < current.End {
			last = max(last, p.Start)
		}
	}
	if last < job.Since {
		return periodAt(s, job.Since)
	}
	return periodAt(s, periodAt(s, last).End)
}

func periodAt(s *schedule.Schedule, unixMilli uint64) locktypes.Period {
	p, _ := s.PeriodAt(time.UnixMilli(int64(unixMilli)))
	return p
}

// startDue returns the time by which a run should start in a period. A schedule without a time zone
// does not tell when in its periods the job starts, so the last run shows that.
func startDue(s *schedule.Schedule, d *locktable.JobDetails, p locktypes.Period) uint64 {
	due := p.Start + uint64(locktypes.Slack(p.Length()).Milliseconds())
	if started := request.UnixMilli(d.Last.Ended.Add(-d.Last.Took)); !s.HasZone() && started != 0 {
		due = min(due+started-periodAt(s, started).Start, p.End)
	}
	return due
}
