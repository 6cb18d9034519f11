package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// These errors end the request for a run of a job; see [Every]. They match [ErrNotAcquired].
var (
	// ErrSkipped indicates that the job has already succeeded in this period.
	ErrSkipped = newSubError(ErrNotAcquired, "skipped: another run has succeeded")

	// ErrMissed indicates that the job has not succeeded in this period, and that this request cannot
	// run it. The text of the error states the cause.
	ErrMissed = newSubError(ErrNotAcquired, "missed")
)

// Every makes the request a run of a job that must succeed once in each period of the schedule. The
// schedule is a cron expression with a time zone, such as "0 3 * * * Europe/Berlin", or a duration
// of up to one hour, such as "5m". The time of the call selects the period.
//
// The request fails with [ErrSkipped] if the period has succeeded. A request that waits stands by
// while another host runs the job, and is granted after a delay if that run fails. It fails with
// [ErrMissed] if it cannot run the job before the period ends.
//
// Only [OutcomeSucceeded] completes the period. [Client.WithLock] reports that outcome, and other
// holders must call [Lock.SetResult]. A crash between the work and its report repeats the run.
//
// The option requires one exclusive lock. It cannot be combined with [AtLeast], [RetryFailed],
// [ExpectEvery], [Reentrant] or [BackgroundRelease].
func Every(schedule string) Option {
	return func(req *acquireRequest) { req.ensureJob().Every, req.hasSchedule = schedule, true }
}

// Attempts limits the runs in one period to n, from 1 to 1,000. Later requests fail with
// [ErrMissed]. By default, there is no limit. The option requires [Every].
func Attempts(n int) Option {
	return func(req *acquireRequest) {
		req.ensureJob().Attempts, req.hasAttempts = uint32(min(max(n, 0), locktypes.MaxAttempts+1)), true
	}
}

// StartedAt sets the time at which the host started the job, which selects the period of a run. The
// default is the time of the call. Set it if several calls belong to the same run.
//
// With [AtLeast], it makes a request that does not wait a run with one attempt. Its period begins at
// t and lasts for the minimum hold time.
func StartedAt(t time.Time) Option {
	return func(req *acquireRequest) {
		req.ensureJob().StartedAt, req.hasStart = uint64(max(t.UnixMilli(), 0)), true
	}
}

// RetryFailed makes a request with [AtLeast] a run of a job that has no schedule. Its period begins
// with the call and lasts for the minimum hold time. Prefer [Every], which also recognizes a host
// that starts late.
//
// The request is skipped, stands by and is retried as with Every. The option requires AtLeast and
// one exclusive lock.
func RetryFailed() Option { return func(req *acquireRequest) { req.ensureJob().RetryFailed = true } }

// ExpectEvery makes the lock a job that should succeed once in each interval; see [Client.Jobs].
// The job is overdue when a success is late by half of the interval, or by two hours if that is
// less. Only [OutcomeSucceeded] counts as a success. A job with [Every] does not need the option.
//
// The interval must be between one second and 366 days.
func ExpectEvery(interval time.Duration) Option {
	return func(req *acquireRequest) { req.ensureJob().ExpectEvery, req.hasInterval = interval, true }
}

// ReportNotStarted records a failed run of a job whose work cannot start, without keeping other
// hosts from running it. The result must be [OutcomeFailed]. Pass the options of a normal run.
//
// It records nothing if none of the locks is a job, or if [Client.TryLockAll] would not acquire
// them. It does not change what [Lock.Previous] reports to the next holder.
func (c *Client) ReportNotStarted(ctx context.Context, names []string, r Result, opts ...Option) error {
	r, err := fitResult("", r)
	if err != nil || r.Outcome != OutcomeFailed {
		err = fmt.Errorf("%w: ReportNotStarted requires OutcomeFailed", ErrInvalid)
		return &Error{Code: uint16(wire.Invalid), Known: true, Err: err}
	}
	notStarted := func(req *acquireRequest) {
		job := req.ensureJob()
		req.fixStartTime()
		req.msg.Wait = 0
		req.msg.MinHold = 0
		req.hasMinHold = false
		req.msg.Reentrant = false
		job.Result = r
		job.NotStarted = true
		job.RetryFailed = false
	}
	_, err = c.TryLockAll(ctx, names, append(slices.Clip(opts), notStarted)...)
	if errors.Is(err, ErrNotAcquired) || errors.Is(err, ErrAlreadyHeld) {
		return nil
	}
	return err
}

func (req *acquireRequest) ensureJob() *locktypes.Options {
	if req.job == nil {
		req.job = &locktypes.Options{}
	}
	return req.job
}

// fixStartTime sets the default start time of a run, so that all attempts select the same period.
func (req *acquireRequest) fixStartTime() {
	job := req.job
	if !req.hasStart && (req.hasSchedule || job.RetryFailed || (req.hasMinHold && req.hasInterval)) {
		job.StartedAt, req.hasStart = uint64(time.Now().UnixMilli()), true
	}
}

func (req *acquireRequest) validateJob() error {
	switch job := req.job; {
	case job == nil:
	case req.hasSchedule && (job.Every == "" || !utf8.ValidString(job.Every)):
		return fmt.Errorf(`%w: Every(%q) is not a schedule such as "0 3 * * * Europe/Berlin"`, ErrInvalid, job.Every)
	case len(job.Every) > locktypes.MaxScheduleLen:
		return tooLongError("schedule", len(job.Every), locktypes.MaxScheduleLen)
	case req.hasAttempts && !req.hasSchedule:
		return fmt.Errorf("%w: Attempts requires Every", ErrInvalid)
	case req.hasAttempts && (job.Attempts < 1 || job.Attempts > locktypes.MaxAttempts):
		return fmt.Errorf("%w: Attempts must be between 1 and %d", ErrInvalid, locktypes.MaxAttempts)
	case req.hasStart && (job.StartedAt == 0 || job.StartedAt > locktypes.MaxUnixMilli):
		return fmt.Errorf("%w: StartedAt must be between the years 1970 and 2200", ErrInvalid)
	case job.RetryFailed && !req.hasMinHold:
		return fmt.Errorf("%w: RetryFailed requires AtLeast", ErrInvalid)
	case job.RetryFailed && (len(req.msg.Names) > 1 || req.msg.Mode != ModeExclusive):
		return fmt.Errorf("%w: RetryFailed requires one exclusive lock", ErrInvalid)
	case req.hasInterval && (job.ExpectEvery < locktypes.MinJobInterval || job.ExpectEvery > locktypes.MaxJobInterval):
		return fmt.Errorf("%w: ExpectEvery(%v) is not between %v and %v",
			ErrInvalid, job.ExpectEvery, locktypes.MinJobInterval, locktypes.MaxJobInterval)
	}
	return nil
}
