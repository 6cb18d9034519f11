package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// ErrSkipped is returned to a request with [RetryFailed] if another holder has completed the work.
// It matches [ErrNotAcquired].
var ErrSkipped = newSubError(ErrNotAcquired, "skipped: another run has succeeded")

// RetryFailed makes [AtLeast] apply only if the hold ends with [OutcomeSucceeded], so that a failed
// run can be repeated at once. [Client.WithLock] reports that outcome. Other holders must call
// [Lock.SetResult]. The minimum hold time counts from the call instead of the grant.
//
// A request that waits stands by. It is granted if the holder fails or dies, and fails with
// [ErrSkipped] as soon as the holder succeeds. A request during the minimum hold time after a
// success fails in the same way. A success that could not be reported is run again, so the work
// must tolerate a repeat.
//
// The option requires AtLeast and one exclusive lock.
func RetryFailed() Option { return func(req *acquireRequest) { req.ensureJob().RetryFailed = true } }

// ExpectEvery makes the lock a job that should succeed once in each interval; see [Client.Jobs].
// The job is overdue when a success is late by half of the interval, or by two hours if that is
// less. Only [OutcomeSucceeded] counts as a success.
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
		req.msg.Wait = 0
		req.msg.MinHold = 0
		req.hasMinHold = false
		req.msg.Reentrant = false
		job := req.ensureJob()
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

func (req *acquireRequest) validateJob() error {
	switch job := req.job; {
	case job == nil:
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
