package cron_test

import (
	"context"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
)

// A bubble's clock starts at midnight, so each test begins at the start of a period.
const hourly = "0 * * * *"

type job = func(context.Context) error

// task returns the task of the hourly job "jobs/report".
func (r *replica) task(run job, opts ...cron.Option) job {
	logger := cron.Logger(slog.New(slog.NewTextHandler(&r.log, nil)))
	return cron.RunOnce(r.client, "jobs/report", hourly, run, append(opts, logger)...)
}

// lasting returns a job that ignores its context, and returns result after the given time.
func lasting(length time.Duration, result error) job {
	return func(ctx context.Context) error {
		work, cancel := context.WithTimeout(context.WithoutCancel(ctx), length) // in the bubble's time
		defer cancel()
		<-work.Done()
		return result
	}
}

func mustNotRun(t *testing.T) job {
	return func(context.Context) error {
		t.Error("the job ran")
		return nil
	}
}

// call starts a task, and waits one second.
func call(ctx context.Context, task job) <-chan error {
	done := make(chan error, 1)
	go func() { done <- task(ctx) }()
	time.Sleep(time.Second)
	synctest.Wait()
	return done
}

func TestRunOnceSucceedsOncePerPeriod(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		first := call(t.Context(), a.task(func(ctx context.Context) error {
			a.wantToken(ctx, t, "jobs/report")
			return lasting(5*time.Minute, nil)(ctx)
		}))
		wantError(t, "standby", b.task(mustNotRun(t))(t.Context()), nil)
		wantError(t, "first run", <-first, nil)
		advance(50 * time.Minute)
		wantError(t, "late call", b.task(mustNotRun(t))(t.Context()), nil)
		advance(5 * time.Minute)
		wantError(t, "next period", b.task(lasting(0, errJobFailed))(t.Context()), errJobFailed)
		a.wantLog(t, "\n", 0)
		b.wantLog(t, "\n", 0)
	})
}

func TestRunOnceStandbyWaitsThroughOutage(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		first := call(t.Context(), a.task(lasting(time.Minute, errJobFailed)))
		standby := call(t.Context(), b.task(lasting(0, nil)))
		b.partition()
		advance(5 * time.Minute)
		b.heal()
		wantError(t, "first run", <-first, errJobFailed)
		wantError(t, "standby", <-standby, nil)
		a.wantStatus(t, client.JobSucceeded)
	})
}

func TestRunOnceContinuesInCurrentPeriodAfterOutage(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		first := call(t.Context(), a.task(lasting(time.Minute, errJobFailed)))
		standby := call(t.Context(), b.task(lasting(0, nil)))
		b.partition()
		advance(61 * time.Minute)
		b.heal()
		wantError(t, "first run", <-first, errJobFailed)
		wantError(t, "standby", <-standby, nil)
		wantError(t, "call in the new period", a.task(mustNotRun(t))(t.Context()), nil)
		b.wantLog(t, "level=WARN", 1)
		b.wantLog(t, "level=ERROR", 0)
	})
}

func TestRunOnceDoesNotRepeatJobThatReturnsPeriodOver(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		task := a.task(func(ctx context.Context) error {
			_, err := a.client.Lock(ctx, "other", client.Every(hourly), client.StartedAt(time.Now().Add(-2*time.Hour)))
			return err
		})
		wantError(t, "task", task(t.Context()), client.ErrMissed)
		a.wantLog(t, "\n", 0)
	})
}

func TestRunOnceReportsMiss(t *testing.T) {
	for name, test := range map[string]struct {
		first job
		opts  []cron.Option
	}{
		"no attempts left":    {lasting(time.Minute, errJobFailed), []cron.Option{cron.Attempts(1)}},
		"end of the period":   {lasting(time.Hour, errJobFailed), nil},
		"end of the wait":     {lasting(time.Minute, errJobFailed), []cron.Option{cron.Wait(time.Second)}},
		"no wait was allowed": {lasting(time.Minute, errJobFailed), []cron.Option{cron.Wait(0)}},
	} {
		t.Run(name, func(t *testing.T) {
			withReplicas(t, func(t *testing.T, a, b *replica) {
				first := call(t.Context(), a.task(test.first, test.opts...))
				wantError(t, "standby", b.task(mustNotRun(t), test.opts...)(t.Context()), client.ErrMissed)
				wantError(t, "first run", <-first, errJobFailed)
				b.wantLog(t, "level=ERROR", 1)
			})
		})
	}
}

func TestRunOnceReportsOutage(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		a.partition()
		err := a.task(mustNotRun(t))(t.Context())
		wantError(t, "task", err, client.ErrUnavailable)
		a.wantLog(t, "within 50s", 1)
	})
}

func TestRunOnceStoppedJobIsNoSuccess(t *testing.T) {
	for name, test := range map[string]struct {
		stop func(t *testing.T, a *replica, cancel func())
		want error
	}{
		"canceled":   {func(_ *testing.T, _ *replica, cancel func()) { cancel() }, context.Canceled},
		"time limit": {func(*testing.T, *replica, func()) {}, client.ErrTimeLimit},
		"lost":       {func(_ *testing.T, a *replica, _ func()) { a.partition() }, client.ErrLockLost},
		"closed": {func(t *testing.T, a *replica, _ func()) {
			wantError(t, "Close", a.client.Close(t.Context()), nil)
		}, client.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			withReplicas(t, func(t *testing.T, a, b *replica) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				first := call(ctx, a.task(func(ctx context.Context) error {
					<-ctx.Done()
					return nil
				}, cron.AtMost(runLimit)))
				test.stop(t, a, cancel)
				wantError(t, "stopped run", <-first, test.want)
				a.heal()
				wantError(t, "retry", b.task(lasting(0, errJobFailed))(t.Context()), errJobFailed)
			})
		})
	}
}

func TestRunOnceDoesNotOverlapLostRun(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		task := a.task(lasting(10*time.Minute, nil), cron.AtMost(runLimit), cron.Attempts(2))
		first := call(t.Context(), task)
		wantError(t, "second call", task(t.Context()), client.ErrMissed)
		a.wantLog(t, "an earlier run in this process", 1)
		wantError(t, "first run", <-first, client.ErrTimeLimit)
		wantError(t, "second attempt", b.task(lasting(0, nil), cron.Attempts(2))(t.Context()), nil)
	})
}

func TestRunOnceRejectsNestedCall(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		wantError(t, "task", a.task(a.task(mustNotRun(t)))(t.Context()), client.ErrAlreadyHeld)
	})
}

func TestRunOnceReturnsSkipOfItsJob(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		wantError(t, "task", a.task(lasting(0, client.ErrSkipped))(t.Context()), client.ErrSkipped)
	})
}

func TestRunOnceStandbyFailsAtShutdown(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		first := call(t.Context(), a.task(lasting(time.Minute, nil)))
		standby := call(t.Context(), b.task(mustNotRun(t)))
		wantError(t, "Shutdown", b.client.Shutdown(t.Context()), nil)
		wantError(t, "standby", <-standby, client.ErrClosed)
		wantError(t, "first run", <-first, nil)
		b.wantLog(t, "\n", 0)
	})
}

func TestRunOnceTimeoutLimitsReport(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		finishInOutage := func(context.Context) error {
			a.partition()
			return nil
		}
		done := call(t.Context(), a.task(finishInOutage, cron.Timeout(10*time.Minute)))
		advance(5 * time.Minute)
		a.heal()
		wantError(t, "long timeout", <-done, nil)
		a.wantStatus(t, client.JobSucceeded)

		advance(time.Hour)
		wantError(t, "default timeout", a.task(finishInOutage)(t.Context()), client.ErrNotRecorded)
		a.wantLog(t, "not recorded", 1)
	})
}

func TestRunOnceRejectsInvalidArguments(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		invalid := []cron.Option{cron.RetryFailed(), cron.ExpectEvery(time.Hour), cron.Attempts(0), cron.Wait(-1)}
		for _, opt := range invalid {
			wantError(t, "task", a.task(mustNotRun(t), opt)(t.Context()), client.ErrInvalid)
		}
		a.wantLog(t, "level=ERROR", len(invalid))
		quiet := cron.Logger(slog.New(slog.DiscardHandler))
		err := cron.RunOnce(a.client, "x", "0 3 * * *", mustNotRun(t), quiet)(t.Context())
		wantError(t, "no time zone", err, client.ErrInvalid)
		if !strings.Contains(err.Error(), "time zone") {
			t.Errorf("got error %v, want one that names the cause", err)
		}
		_, err = cron.NewLocker[cron.Lock](a.client, "", atLeast, cron.Attempts(1))
		wantError(t, "Locker with Attempts", err, client.ErrInvalid)
	})
}

func TestRunOnceTranslatesDaysOfGocron(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		for schedule, want := range map[string]string{
			"CRON_TZ=UTC 0 3 */2 * 1":     "CRON_TZ=UTC 0 3 1-31/2 * 1",
			"CRON_TZ=UTC 0 0 3 1 * */2":   "CRON_TZ=UTC 0 0 3 1 * 0-6/2",
			"CRON_TZ=UTC 0 3 * * 1/2":     "CRON_TZ=UTC 0 3 * * 1-6/2",
			"0 3 ? * 2,MON/3 Asia/Tokyo":  "0 3 ? * 2,MON-6/3 Asia/Tokyo",
			"0 3 ?/10 * */3 UTC":          "0 3 1-31/10 * 0-6/3 UTC",
			"0 3 */1 * 1-5/2 UTC":         "0 3 */1 * 1-5/2 UTC",
			"CRON_TZ=UTC */5 3 */2 */2 *": "CRON_TZ=UTC */5 3 */2 */2 *",
			"@every 5m":                   "@every 5m",
		} {
			name := "jobs/" + url.QueryEscape(schedule)
			wantError(t, schedule, cron.RunOnce(a.client, name, schedule, lasting(0, nil))(t.Context()), nil)
			table, err := a.client.Jobs(t.Context(), name)
			wantError(t, "Jobs", err, nil)
			if len(table.Jobs) != 1 || table.Jobs[0].Schedule != want {
				t.Errorf("%s: got jobs %+v, want one with the schedule %q", schedule, table.Jobs, want)
			}
		}
	})
}
