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
	// Due is the time after which a job without a schedule is overdue, or the zero time if no success
	// is expected.
	Due time.Time
	// Schedule is the job's schedule, or its zero value.
	Schedule JobSchedule
	// Last is the last run that ended. Its token is 0 if there is none.
	Last JobRun
	// Running is the oldest hold whose work has not ended. Its token is 0 if there is none.
	Running ActiveHold
}

// JobSchedule is the state of a job with a schedule. Its times are Unix times in milliseconds.
type JobSchedule struct {
	Text      string   // see Options.Every
	Since     uint64   // start of the first period that was requested
	Successes []Period // the recent periods that have succeeded
	Running   Period   // period of the run in progress, or zero
	Missed    uint64   // end of the last period without a success that a success has followed, or 0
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

// JobRoom returns the number of jobs that can be added before one of the limits on jobs is reached.
func (t *Table) JobRoom() int {
	return max(min(t.maxDeclaredJobs()-t.runs.declared.len(), locktypes.MaxJobs-t.ledgers.expiring,
		MaxJobs-t.runs.jobs().len()), 0)
}

// JobTable iterates over all monitored locks, in order of name.
func (t *Table) JobTable() iter.Seq[JobDetails] { return t.JobsFrom("") }

// JobsFrom is like [Table.JobTable], but omits the names that are less than from.
func (t *Table) JobsFrom(from string) iter.Seq[JobDetails] {
	return func(yield func(JobDetails) bool) {
		for _, r := range t.runs.sortedJobs[t.runs.jobIndex(from):] {
			if !yield(t.jobDetails(r)) {
				return
			}
		}
	}
}

func (t *Table) jobDetails(r *run) JobDetails {
	j := r.jobState()
	d := JobDetails{
		Name: r.name, Outcome: j.result.Outcome, LastSuccess: wallTime(j.succeededAt),
		Interval: j.interval, Running: t.runningHold(r),
		Last: JobRun{
			Token: j.token, Result: j.result, Ended: wallTime(j.endedAt), Took: j.took,
			Metadata: j.metadata, Account: j.account,
		},
	}
	if j.schedule == "" {
		d.Due = wallTime(j.dueAt())
		return d
	}
	d.Schedule = JobSchedule{
		Text: j.schedule, Since: j.countFrom, Successes: t.ledgers.byName[r.name].successes(), Missed: j.missed,
	}
	if d.Running.Token != 0 {
		if c := t.locks.byName[r.name].holder(d.Running.Token).details().claim; c != nil {
			d.Schedule.Running = c.period
		}
	}
	return d
}

func (t *Table) runningHold(r *run) ActiveHold {
	if l := t.locks.byName[r.name]; l != nil {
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
