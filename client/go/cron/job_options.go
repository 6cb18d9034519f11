package cron

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// unlimited is the wait time of a standby that only the cluster ends.
const unlimited time.Duration = math.MaxInt64

// Attempts limits the runs of [RunOnce] in one period to n; see [client.Attempts].
func Attempts(n int) Option { return func(s *settings) { s.job.attempts = &n } }

// RetryFailed makes a [Locker] apply its minimum hold time only after a success, so that another
// replica can repeat a failed run; see [client.RetryFailed] and [Wait].
//
// Wrap each job with [Locker.Task]. Any other job has no outcome and would run on every replica, so
// the Locker records it as a success and logs an error.
func RetryFailed() Option { return func(s *settings) { s.job.retryFailed = true } }

// Wait limits the time for which [RunOnce] stands by. By default, it waits until shortly before the
// period ends.
//
// Wait makes a [Locker] stand by for up to d while another replica runs the job. The standby runs
// the job if that run fails, and is skipped if it succeeds. The wait continues during an outage,
// and ends when the scheduler or the client shuts down. No run starts after d, or after [Timeout]
// if that is longer. The option requires [RetryFailed].
//
// Choose a duration that is shorter than the minimum hold time. Otherwise a standby that was
// disconnected for all of that time can repeat a successful run.
func Wait(d time.Duration) Option { return func(s *settings) { s.job.wait = d } }

// AtMost limits each run of [RunOnce] or a [Locker] to d; see [client.AtMost]. A job can restart the
// timer by passing its context to [client.Progress].
func AtMost(d time.Duration) Option { return func(s *settings) { s.job.atMost = &d } }

// ExpectEvery declares that each job of a [Locker] should succeed once in each interval; see
// [client.ExpectEvery]. Wrap each job with [Locker.Task], which reports the success.
func ExpectEvery(interval time.Duration) Option {
	return func(s *settings) { s.job.interval = &interval }
}

// jobSettings contains the options that do not apply to an Elector.
type jobSettings struct {
	schedule         *string // nil except for RunOnce
	attempts         *int    // nil unless set
	retryFailed      bool
	wait             time.Duration  // 0 means no standing by
	atMost, interval *time.Duration // nil unless set
}

func (j *jobSettings) validate(atLeast time.Duration) error {
	switch isScheduled := j.schedule != nil; {
	case isScheduled && (j.retryFailed || j.interval != nil):
		return errors.New("option: RetryFailed and ExpectEvery do not apply to RunOnce, which has a schedule")
	case !isScheduled && j.attempts != nil:
		return errors.New("option Attempts: requires RunOnce")
	case j.retryFailed && atLeast == 0:
		return errors.New("option RetryFailed: requires a minimum hold time")
	// The lower limits catch a bare number, such as 50, that was meant as seconds.
	case j.wait != 0 && (!isScheduled || j.wait != unlimited) &&
		(j.wait < time.Millisecond || j.wait > locktypes.MinHoldLimit):
		return fmt.Errorf("wait time %v: must be 0 or between 1ms and %v", j.wait, locktypes.MinHoldLimit)
	case j.wait > 0 && !j.retryFailed && !isScheduled:
		return errors.New("option Wait: requires RetryFailed, because the job would otherwise run twice")
	case j.atMost != nil && *j.atMost < time.Millisecond:
		return fmt.Errorf("time limit %v: must be at least 1ms", *j.atMost)
	case j.interval != nil && (*j.interval < locktypes.MinJobInterval || *j.interval > locktypes.MaxJobInterval):
		return fmt.Errorf("interval %v: must be between %v and %v",
			*j.interval, locktypes.MinJobInterval, locktypes.MaxJobInterval)
	}
	return nil
}

func (j *jobSettings) needsOutcome() bool { return j.retryFailed || j.interval != nil }

func (j *jobSettings) lockOptions() []client.Option {
	opts := []client.Option{client.MaxWait(j.wait)}
	if j.schedule != nil {
		opts = append(opts, client.Every(*j.schedule))
	}
	if j.attempts != nil {
		opts = append(opts, client.Attempts(*j.attempts))
	}
	if j.retryFailed {
		opts = append(opts, client.RetryFailed())
	}
	if j.atMost != nil {
		opts = append(opts, client.AtMost(*j.atMost))
	}
	if j.interval != nil {
		opts = append(opts, client.ExpectEvery(*j.interval))
	}
	return opts
}
