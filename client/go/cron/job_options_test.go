package cron_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
)

const (
	standbyWait = 45 * time.Second
	runLimit    = 2 * time.Minute
)

var errJobFailed = errors.New("the job failed")

// withStandbys is like withReplicas, with Lockers that have all job options.
func withStandbys(t *testing.T, f func(t *testing.T, a, b *replica)) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		for _, r := range []*replica{a, b} {
			r.locker = must(cron.NewLocker[cron.Lock](r.client, "jobs/", atLeast,
				cron.Logger(slog.New(slog.NewTextHandler(&r.log, nil))),
				cron.RetryFailed(), cron.Wait(standbyWait), cron.AtMost(runLimit), cron.ExpectEvery(time.Hour)))
		}
		f(t, a, b)
	})
}

// runTask runs a job as gocron does, and returns all errors.
func runTask(ctx context.Context, locker *cron.Locker[cron.Lock], job func(context.Context) error) error {
	l, err := locker.Lock(ctx, "report")
	if err != nil {
		return err
	}
	return errors.Join(locker.Task(job)(ctx), l.Unlock(ctx))
}

// start schedules a job that returns result after the given time, and waits one second.
func (r *replica) start(ctx context.Context, length time.Duration, result error) <-chan error {
	done := make(chan error, 1)
	go func() {
		done <- runTask(ctx, r.locker, func(context.Context) error {
			time.Sleep(length)
			return result
		})
	}()
	time.Sleep(time.Second)
	synctest.Wait()
	return done
}

func (r *replica) wantStatus(t *testing.T, want client.JobStatus) {
	t.Helper()
	if jobs := must(r.client.Jobs(t.Context(), "")).Jobs; len(jobs) != 1 || jobs[0].Status != want {
		t.Errorf("got jobs %+v, want one with the status %v", jobs, want)
	}
}

func TestStandby(t *testing.T) {
	for name, test := range map[string]struct {
		length       time.Duration // exceeds the Locker's timeout
		result, want error
		status       client.JobStatus
	}{
		"skipped after a success": {30 * time.Second, nil, client.ErrSkipped, client.JobSucceeded},
		"runs after a failure":    {30 * time.Second, errJobFailed, nil, client.JobSucceeded},
		"times out":               {time.Minute, errJobFailed, client.ErrNotAcquired, client.JobFailed},
	} {
		t.Run(name, func(t *testing.T) {
			withStandbys(t, func(t *testing.T, a, b *replica) {
				first := a.start(t.Context(), test.length, test.result)
				wantError(t, "standby", <-b.start(t.Context(), 0, nil), test.want)
				wantError(t, "first run", <-first, test.result)
				a.wantStatus(t, test.status)
				a.wantLog(t, "\n", 0)
				b.wantLog(t, "\n", 0)
			})
		})
	}
}

func TestStandbySurvivesSessionLoss(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, b *replica) {
		a.start(t.Context(), 10*time.Second, errJobFailed)
		standby := b.start(t.Context(), 0, nil)
		b.partition()
		advance(2 * client.DefaultTTL)
		b.heal()
		wantError(t, "standby", <-standby, nil)
	})
}

func TestStandbyRejectsLateGrant(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, b *replica) {
		const retryDelay = atLeast / 10
		a.start(t.Context(), standbyWait-retryDelay, errJobFailed)
		standby := b.start(t.Context(), 0, nil)
		advance(standbyWait - 3*time.Second)
		b.partition()
		advance(3 * time.Second)
		b.heal()
		wantError(t, "standby", <-standby, client.ErrNotAcquired)
		b.wantStatus(t, client.JobFailed)
		b.wantLog(t, "\n", 0)
		a.lock(t.Context(), t, nil)
	})
}

func TestStandbyReportsOutage(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, _ *replica) {
		a.partition()
		a.lock(t.Context(), t, client.ErrUnavailable)
		a.wantLog(t, "did not start", 1)
	})
}

func TestStandbyEndsAtShutdown(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, b *replica) {
		a.lock(t.Context(), t, nil)
		job, stopScheduler := context.WithCancel(t.Context())
		standby := b.start(job, 0, nil)
		stopScheduler()
		wantError(t, "standby", <-standby, context.Canceled)
		standby = b.start(t.Context(), 0, nil)
		wantError(t, "Shutdown", b.client.Shutdown(t.Context()), nil)
		wantError(t, "standby", <-standby, client.ErrClosed)
		b.wantLog(t, "\n", 0)
	})
}

func TestJobWithoutOutcomeIsNotRepeated(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, b *replica) {
		wantError(t, "Unlock", a.lock(t.Context(), t, nil).Unlock(t.Context()), nil)
		a.wantLog(t, "Locker.Task", 1)
		b.lock(t.Context(), t, client.ErrSkipped)
	})
}

func TestLockerLimitsRun(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, _ *replica) {
		err := runTask(t.Context(), a.locker, func(ctx context.Context) error {
			advance(runLimit - time.Second)
			client.Progress(ctx)
			advance(runLimit - time.Second)
			wantError(t, "cause after progress", context.Cause(ctx), nil)
			advance(time.Second)
			wantError(t, "cause", context.Cause(ctx), client.ErrTimeLimit)
			return nil
		})
		wantError(t, "run", err, client.ErrTimeLimit)
		a.wantLog(t, "time limit", 1)
		a.wantStatus(t, client.JobInterrupted)
	})
}

func TestTaskReturnsTimeLimit(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, _ *replica) {
		for _, result := range []error{nil, context.Canceled, errJobFailed} {
			l := a.lock(t.Context(), t, nil)
			err := a.locker.Task(func(context.Context) error {
				advance(runLimit)
				return result
			})(t.Context())
			wantError(t, "Unlock", l.Unlock(t.Context()), client.ErrTimeLimit)
			wantError(t, "task", err, client.ErrTimeLimit)
			if result != nil {
				wantError(t, "task", err, result)
			}
		}
	})
}

func TestInvalidJobOptions(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		for name, opts := range map[string][]cron.Option{
			"wait without retry": {cron.Wait(time.Second)},
			"negative wait":      {cron.RetryFailed(), cron.Wait(-time.Second)},
			"zero limit":         {cron.AtMost(0)},
			"zero interval":      {cron.ExpectEvery(0)},
			"long interval":      {cron.ExpectEvery(367 * 24 * time.Hour)},
		} {
			_, err := cron.NewLocker[cron.Lock](a.client, "", atLeast, opts...)
			wantError(t, name, err, client.ErrInvalid)
		}
		_, err := cron.NewLocker[cron.Lock](a.client, "", 0, cron.RetryFailed())
		wantError(t, "retry without a minimum hold time", err, client.ErrInvalid)
		_, err = cron.NewElector(a.client, "e", atLeast, cron.AtMost(time.Hour))
		wantError(t, "NewElector", err, client.ErrInvalid)
	})
}

func TestLockerLogsMissedRun(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		wantError(t, "failed run", <-a.start(t.Context(), 0, errJobFailed), errJobFailed)
		b.lock(t.Context(), t, client.ErrMissed)
		b.wantLog(t, "has failed", 1)

		advance(atLeast)
		a.lock(t.Context(), t, nil)
		b.lock(t.Context(), t, client.ErrNotAcquired)
		b.wantLog(t, "level=ERROR", 1)
		advance(atLeast)
		a.lock(t.Context(), t, client.ErrMissed)
		b.lock(t.Context(), t, client.ErrMissed)
		a.wantLog(t, "level=ERROR", 1)
		b.wantLog(t, "level=ERROR", 2)
	})
}

func TestCanceledTaskIsNoSuccess(t *testing.T) {
	withStandbys(t, func(t *testing.T, a, _ *replica) {
		ctx, cancel := context.WithCancel(t.Context())
		done := a.start(ctx, 2*time.Second, nil)
		cancel()
		wantError(t, "task", <-done, nil)
		a.wantStatus(t, client.JobInterrupted)
	})
}
