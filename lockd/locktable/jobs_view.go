package locktable

import (
	"iter"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Job describes a monitored lock; see [Options].
type Job struct {
	Name string
	// Outcome is the outcome of the last hold that ended.
	Outcome locktypes.Outcome
	// LastSuccess is the wall-clock time of the last successful release, or the zero time.
	LastSuccess time.Time
}

// JobDetails is a row of the job table.
type JobDetails struct {
	Job
	// Interval is the expected time between successes, or 0 if no request has declared it.
	Interval time.Duration
	// Due is the time after which the job is overdue, or the zero time if no success is expected.
	Due time.Time
	// Slack is the part of the time until Due that exceeds the interval.
	Slack time.Duration
	// Last is the last run that ended. Its token is 0 if there is none.
	Last JobRun
	// Running is the oldest hold whose work has not ended. Its token is 0 if there is none.
	Running ActiveHold
}

// JobRun describes a run that has ended. Below cluster version 8, it has only a token, and a result
// without a message.
type JobRun struct {
	Token    uint64
	Result   Result
	Ended    time.Time     // wall-clock time, or the zero time
	Took     time.Duration // from the grant to the end; excludes the minimum hold time
	Metadata []byte        // metadata of the holder; nil if it exceeds 1 KiB
	Account  string
}

// Jobs iterates over the monitored locks of which at least one hold has ended.
func (t *Table) Jobs() iter.Seq[Job] {
	return func(yield func(Job) bool) {
		for d := range t.JobTable() {
			if d.Last.Token != 0 && !yield(d.Job) {
				return
			}
		}
	}
}

// JobRoom returns the number of jobs that can be added before either limit of [MaxJobs] is reached.
func (t *Table) JobRoom() int {
	declared := t.runs.declaredJobs
	return max(MaxJobs-max(declared, t.runs.jobs().len()-declared), 0)
}

// JobTable iterates over all monitored locks, least recently used first.
func (t *Table) JobTable() iter.Seq[JobDetails] {
	return func(yield func(JobDetails) bool) {
		for r := range t.runs.jobs().all {
			j := r.jobState()
			d := JobDetails{
				Job:      Job{Name: r.name, Outcome: j.result.Outcome, LastSuccess: wallTime(j.succeededAt)},
				Interval: j.interval, Due: wallTime(j.dueAt()), Slack: j.slack(), Running: t.runningHold(r),
				Last: JobRun{
					Token: j.token, Result: j.result, Ended: wallTime(j.endedAt), Took: j.took,
					Metadata: j.metadata, Account: j.account,
				},
			}
			if !yield(d) {
				return
			}
		}
	}
}

func (t *Table) runningHold(r *run) ActiveHold {
	if l := t.locks[r.name]; l != nil {
		for h := range (ScannedLock{t, l}).ActiveHolds {
			if !t.isRun(l, l.holder(h.Token)) {
				break // All holds of a lock have the same mode.
			}
			if h.Retained == NotEnded {
				return h
			}
		}
	}
	return ActiveHold{}
}

func wallTime(unixMilli uint64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(unixMilli))
}
