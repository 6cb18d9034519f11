package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opJobs      = "list jobs"
	opForgetJob = "forget job"
)

// A JobStatus summarizes the state of a job. Its method Failing reports whether the job is overdue,
// interrupted, failed, hung or missed.
//
// The values are [JobUnknown], [JobSucceeded], [JobRunning], [JobOverdue], [JobInterrupted],
// [JobFailed], [JobHung], [JobMissed] and [JobUnmonitored].
type JobStatus = locktypes.JobStatus

// Job statuses.
const (
	JobUnknown     = locktypes.JobUnknown     // no run has ended, or the last one had no outcome
	JobSucceeded   = locktypes.JobSucceeded   // the last run succeeded
	JobRunning     = locktypes.JobRunning     // a run is in progress
	JobOverdue     = locktypes.JobOverdue     // Job.Due has passed
	JobInterrupted = locktypes.JobInterrupted // the last run was interrupted
	JobFailed      = locktypes.JobFailed      // the last run failed or could not start
	JobHung        = locktypes.JobHung        // a run has outlasted its period
	JobMissed      = locktypes.JobMissed      // a period has ended without a success, and none has followed
	JobUnmonitored = locktypes.JobUnmonitored // no interval, and outside the node's job prefixes
)

// MaxJobs limits the jobs with a schedule or an interval to 50,000.
const MaxJobs = locktypes.MaxJobs

// A JobTable is the result of [Client.Jobs].
type JobTable struct {
	Jobs []Job     // sorted by name
	Now  time.Time // the responding node's time, on which the statuses are based
	Full bool      // [MaxJobs] is reached, so that jobs may be missing
}

// A Job is a lock that was requested with [Every] or [ExpectEvery], or whose name has one of the
// cluster's job prefixes.
type Job struct {
	Name        string
	Status      JobStatus
	Schedule    string        // set by [Every]; otherwise empty
	Interval    time.Duration // set by [ExpectEvery]; otherwise 0
	LastSuccess time.Time     // zero if there is none
	Due         time.Time     // time after which the job is overdue; zero if no success is expected
	Missed      time.Time     // end of the last period without a success; zero if there is none
	Last        *JobRun       // last run that ended, or nil
	Running     *JobRun       // oldest run in progress, or nil
}

// A JobRun is one run of a [Job]. A run that was recorded without details has only a token and a
// result.
type JobRun struct {
	Token  uint64
	Holder Person
	Origin Origin
	// Duration is the time from the grant to the end of the run, or until now. If the holder died,
	// it includes the time until its session expired.
	Duration time.Duration
	Ended    time.Time // zero for a run in progress
	Result   Result
}

// Jobs returns the jobs whose names start with prefix. It omits the jobs that the access rules hide
// from the client. Of the read options, [Stale] and [PageTimeout] apply.
func (c *Client) Jobs(ctx context.Context, prefix string, opts ...ReadOption) (JobTable, error) {
	return c.listJobs(ctx, prefix, true, opts)
}

// Job is like [Client.Jobs], but returns only the job with the given name. The table has no jobs if
// there is none.
func (c *Client) Job(ctx context.Context, name string, opts ...ReadOption) (JobTable, error) {
	table, err := c.listJobs(ctx, name, false, opts) // a name sorts before its extensions
	table.Jobs = slices.DeleteFunc(table.Jobs, func(j Job) bool { return j.Name != name })
	return table, err
}

func (c *Client) listJobs(ctx context.Context, prefix string, allPages bool, opts []ReadOption) (JobTable, error) {
	o := newReadOptions(opts)
	trace := encodeTrace(ctx)
	after := ""
	request := func(id uint64) wire.Message {
		return &wire.ListJobs{ID: id, Trace: trace, Stale: o.stale, Prefix: prefix, After: after}
	}
	var table JobTable
	for {
		r, err := fetchPage[*wire.JobsReply](ctx, c, &o, &rpc{op: opJobs, name: prefix, request: request})
		if err != nil {
			return JobTable{}, err
		}
		table.Now, table.Full = jobTime(r.Now), r.Full
		table.Jobs = slices.Grow(table.Jobs, len(r.Jobs))
		for i := range r.Jobs {
			j := &r.Jobs[i]
			table.Jobs = append(table.Jobs, Job{
				Name: j.Name, Status: j.Status, Interval: j.Interval, LastSuccess: jobTime(j.LastSuccess),
				Due: jobTime(j.Due), Last: newJobRun(&j.Last), Running: newJobRun(&j.Running),
				Schedule: j.Schedule, Missed: jobTime(j.Missed),
			})
			after = j.Name
		}
		if !allPages || !r.More || len(r.Jobs) == 0 {
			return table, nil
		}
	}
}

func newJobRun(r *wire.JobRun) *JobRun {
	if r.Token == 0 {
		return nil
	}
	d := decodeDescription(r.Metadata)
	return &JobRun{
		Token: r.Token, Holder: d.person(), Origin: d.origin(r.Account),
		Duration: r.Duration, Ended: jobTime(r.Ended), Result: r.Result,
	}
}

func jobTime(unixMilli uint64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(unixMilli))
}

// ForgetJob removes a job from the job table, which ends its alerts. It does not affect the lock,
// and the job returns with its next request. ForgetJob needs the permission to break the lock. It
// returns [ErrNotFound] if there is no such job.
func (c *Client) ForgetJob(ctx context.Context, name string) error {
	if err := validateName(name); err != nil {
		return &Error{Code: uint16(wire.Invalid), Op: opForgetJob, Name: name, Known: true, Err: err}
	}
	trace := encodeTrace(ctx)
	err := c.runCommand(ctx, opForgetJob, name, func(id uint64) wire.Message {
		return &wire.ForgetJob{ID: id, Trace: trace, Name: name}
	})
	if errors.Is(err, ErrNotHeld) {
		return &Error{Code: uint16(wire.Gone), Op: opForgetJob, Name: name, Known: true, Err: ErrNotFound}
	}
	return err
}
