package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A bubble's clock starts at midnight, so each test begins at the start of a period.
var daily = client.Every("@daily UTC")

var succeeded = client.Result{Outcome: client.OutcomeSucceeded}

func TestInvalidScheduleOptions(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), endedContext(t)
		for want, opts := range map[string][]client.Option{
			"is not a schedule":        {client.Every("")},
			"schedule is too long":     {client.Every(strings.Repeat("x", 513))},
			"Attempts requires Every":  {client.Attempts(1)},
			"between 1 and 1000":       {daily, client.Attempts(-1)},
			"Attempts must be":         {daily, client.Attempts(1001)},
			"StartedAt must be":        {daily, client.StartedAt(time.Time{})},
			"AtLeast does not":         {daily, client.AtLeast(time.Hour)},
			"RetryFailed does not":     {daily, client.RetryFailed()},
			"ExpectEvery does not":     {daily, client.ExpectEvery(time.Hour)},
			"Reentrant does not":       {daily, client.Reentrant()},
			"BackgroundRelease does":   {daily, client.BackgroundRelease()},
			"not apply to a shared":    {daily, client.Shared()},
			"not apply to a semaphore": {daily, client.Slots(2)},
		} {
			if _, err := c.Lock(ctx, "x", opts...); !errors.Is(err, client.ErrInvalid) ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("got error %v, want ErrInvalid with %q", err, want)
			}
		}
		wantMatch(t, errOf(c.LockAll(ctx, []string{"x", "y"}, daily)), client.ErrInvalid)
		wantMatch(t, errOf(c.Campaign(ctx, "x", nil, daily)), client.ErrInvalid)
	})
}

func TestStartedAtSelectsPeriod(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, start := env.newClient("a"), client.StartedAt(time.Now())
		succeed(t, mustLock(t, c, "x", client.Every("1m")))
		time.Sleep(time.Minute)
		wantMatch(t, errOf(c.Lock(t.Context(), "x", client.Every("1m"), start)), client.ErrSkipped)
		wantMatch(t, errOf(c.Lock(t.Context(), "y", client.Every("1m"), start)), client.ErrMissed)
		succeed(t, mustLock(t, c, "x", client.Every("1m")))
	})
}

func TestJobsDescribesSchedule(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, start := env.newClient("a"), time.Now().Truncate(time.Minute)
		succeed(t, mustLock(t, c, "x", client.Every("1m")))
		time.Sleep(2*time.Minute + 10*time.Second)
		job := onlyJob(t, c)
		if job.Schedule != "1m" || job.Status != client.JobMissed || !job.Missed.Equal(start.Add(2*time.Minute)) {
			t.Errorf("got job %+v, want one that has missed its second minute", job)
		}
	})
}

func TestLeaseIsRun(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour, daily))
		_, err := c.TryLease(t.Context(), "x", time.Hour, daily)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Holder != "a" || e.Code != uint16(wire.RunUnfinished) {
			t.Errorf("got error %v, want one that names the unfinished run", err)
		}
		must(t, l.SetResult(succeeded))
		must(t, l.Release(t.Context()))
		wantMatch(t, errOf(c.TryLease(t.Context(), "x", time.Hour, daily)), client.ErrSkipped)
	})
}

// loseHold ends the hold l of host "a" with its session.
func (env *testEnv) loseHold(l *client.Lock) {
	env.partition("a")
	<-l.Context().Done()
	time.Sleep(client.DefaultTTL)
	synctest.Wait()
	env.heal("a")
}

func TestSuccessIsReportedAfterLoss(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "x", daily, client.Attempts(1))
		must(t, l.SetResult(succeeded))
		env.loseHold(l)
		must(t, l.Unlock(t.Context()))
		must(t, l.Unlock(t.Context()))
		wantMatch(t, errOf(c.TryLock(t.Context(), "x", daily)), client.ErrSkipped)
	})
}

func TestSuccessAfterLossIsNotReported(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "x", daily)
		env.loseHold(l)
		must(t, l.SetResult(succeeded))
		wantMatch(t, l.Unlock(t.Context()), client.ErrLockLost)
		mustLock(t, c, "x", daily)
	})
}

func TestSuccessAfterCloseIsNotReported(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		before, after := mustLock(t, c, "before", daily), mustLock(t, c, "after", daily)
		must(t, before.SetResult(succeeded))
		must(t, c.Close(t.Context()))
		must(t, after.SetResult(succeeded))
		must(t, before.Unlock(t.Context()))
		wantMatch(t, after.Unlock(t.Context()), client.ErrClosed)
		other := env.newClient("b")
		wantMatch(t, errOf(other.Lock(t.Context(), "before", daily)), client.ErrSkipped)
		mustLock(t, other, "after", daily)
	})
}

func TestReportOfSuccessIsRetried(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		l := mustLock(t, c, "x", daily)
		must(t, l.SetResult(succeeded))
		must(t, c.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
		p.reject(wire.TypeAcquire, 2, wire.Failure{Code: wire.StateFull, NoEffect: true})
		must(t, l.Unlock(t.Context()))
		wantMatch(t, errOf(c.TryLock(t.Context(), "x", daily)), client.ErrSkipped)
	})
}

func TestUnrecordedSuccessIsAnError(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		err := env.newClient("a").WithLock(t.Context(), "x", func(context.Context, *client.Lock) error {
			env.partition("a")
			return nil
		}, daily)
		wantMatch(t, err, client.ErrNotRecorded)
		wantMatch(t, err, client.ErrUnavailable)
		if errors.Is(err, client.ErrLockLost) {
			t.Errorf("the error %v has two classes", err)
		}
	})
}
