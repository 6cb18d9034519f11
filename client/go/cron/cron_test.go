package cron_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const atLeast = 50 * time.Second

// A replica is a client on its own simulated host, with a Locker and an Elector.
type replica struct {
	host    string
	cluster *testcluster.Cluster
	client  *client.Client
	locker  *cron.Locker[cron.Lock]
	elector *cron.Elector
	log     bytes.Buffer
}

// withReplicas runs f with two replicas in a synctest bubble.
func withReplicas(t *testing.T, f func(t *testing.T, a, b *replica)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.StartBubble(t, 1)
		a, b := &replica{host: "a", cluster: cluster}, &replica{host: "b", cluster: cluster}
		for _, r := range []*replica{a, b} {
			var err error
			r.client, err = client.New(client.Config{
				Endpoints: cluster.Endpoints(), Dial: cluster.Net.Host(r.host).Dial,
				Logger: slog.New(slog.DiscardHandler),
			})
			wantError(t, "New", err, nil)
			defer func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_ = r.client.Close(ctx) // fails on a partitioned host
			}()
			logger := cron.Logger(slog.New(slog.NewTextHandler(&r.log, nil)))
			r.locker, err = cron.NewLocker[cron.Lock](r.client, "jobs/", atLeast, logger)
			wantError(t, "NewLocker", err, nil)
			r.elector, err = cron.NewElector(r.client, "scheduler", atLeast, logger)
			wantError(t, "NewElector", err, nil)
		}
		f(t, a, b)
	})
}

func (r *replica) partition() { r.cluster.Net.Cut(r.host, r.cluster.Name(0)) }
func (r *replica) heal()      { r.cluster.Net.Heal(r.host, r.cluster.Name(0)) }

// lock starts a run of the job "report", and checks the error.
func (r *replica) lock(ctx context.Context, t *testing.T, want error) cron.Lock {
	t.Helper()
	l, err := r.locker.Lock(ctx, "report")
	wantError(t, r.host+": Lock", err, want)
	return l
}

func (r *replica) isLeader(t *testing.T, want error) {
	t.Helper()
	wantError(t, r.host+": IsLeader", r.elector.IsLeader(t.Context()), want)
}

func (r *replica) wantLog(t *testing.T, text string, count int) {
	t.Helper()
	if got := strings.Count(r.log.String(), text); got != count {
		t.Errorf("%s logged %q %d times, want %d:\n%s", r.host, text, got, count, &r.log)
	}
}

// wantToken checks that ctx carries the token of the only holder of name.
func (r *replica) wantToken(ctx context.Context, t *testing.T, name string) {
	t.Helper()
	info, err := r.client.Get(t.Context(), name)
	wantError(t, "Get", err, nil)
	if token, _ := client.TokenFrom(ctx); token != info.Holders[0].Token {
		t.Errorf("token for %s = %d, want %d", name, token, info.Holders[0].Token)
	}
}

func wantError(t *testing.T, op string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got error %v, want %v", op, got, want)
	}
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestLockerSkipsUntilMinimumHoldEnds(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		ctx := t.Context()
		wantError(t, "Unlock", a.lock(ctx, t, nil).Unlock(ctx), nil)
		advance(atLeast - time.Second)
		a.lock(ctx, t, client.ErrNotAcquired)
		b.lock(ctx, t, client.ErrNotAcquired)
		advance(2 * time.Second)
		b.lock(ctx, t, nil)
		a.wantLog(t, "\n", 0)
		b.wantLog(t, "\n", 0)
	})
}

func TestLockerHoldsUntilJobEndsDuringShutdown(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		job, shutdown := context.WithCancel(t.Context())
		l := a.lock(job, t, nil)
		ctx, cancel := a.locker.Context(job)
		defer cancel()
		shutdown()
		wantError(t, "job context", ctx.Err(), context.Canceled)
		advance(3 * atLeast)
		a.lock(t.Context(), t, client.ErrMissed)
		b.lock(t.Context(), t, client.ErrMissed)
		wantError(t, "Unlock", l.Unlock(job), nil)
		a.lock(job, t, context.Canceled)
		b.lock(t.Context(), t, nil)
		a.wantLog(t, "\n", 1)
	})
}

func TestLockerCancelsJobOnLoss(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		job := t.Context()
		l := a.lock(job, t, nil)
		ctx, cancel := a.locker.Context(job)
		defer cancel()
		a.partition()
		<-ctx.Done()
		wantError(t, "cause", context.Cause(ctx), client.ErrLockLost)
		a.heal()
		advance(2 * atLeast)
		a.lock(job, t, client.ErrMissed) // the first run has not returned yet
		a.wantLog(t, "an earlier run in this process has not returned", 1)
		wantError(t, "Unlock", l.Unlock(job), client.ErrLockLost)
		a.wantLog(t, "lost its lock", 1)
		a.lock(job, t, nil)
	})
}

func TestTaskReportsOutcome(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		job, errJob := t.Context(), errors.New("a secret")
		l := a.lock(job, t, nil)
		wantError(t, "task", a.locker.Task(func(context.Context) error { return errJob })(job), errJob)
		wantError(t, "Unlock", l.Unlock(job), nil)
		h, err := a.client.QueryHistory(job, client.HistoryQuery{})
		if err != nil || len(h.Holds) != 1 || h.Holds[0].Result != (client.Result{Outcome: client.OutcomeFailed}) {
			t.Errorf("got %+v and error %v, want one failed run", h.Holds, err)
		}
	})
}

func TestLockerContextIdentifiesJob(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		type key struct{}
		jobs := map[string]context.Context{}
		for _, name := range []string{"x", "y"} {
			job, cancel := context.WithCancel(t.Context())
			defer cancel()
			_, err := a.locker.Lock(job, name)
			wantError(t, "Lock", err, nil)
			jobs[name] = job //nolint:fatcontext // the contexts are siblings
		}
		for name, job := range jobs {
			ctx, cancel := a.locker.Context(context.WithValue(job, key{}, name))
			a.wantToken(ctx, t, "jobs/"+name)
			if got := ctx.Value(key{}); got != name {
				t.Errorf("context value = %v, want %s", got, name)
			}
			cancel()
		}
		ctx, cancel := a.locker.Context(t.Context())
		defer cancel()
		wantError(t, "cause for an unrelated context", context.Cause(ctx), cron.ErrNoLock)
		a.wantLog(t, "level=ERROR", 1)
	})
}

func TestOutageIsReportedAndRunDoesNotStartLate(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		a.partition()
		start := time.Now()
		a.lock(t.Context(), t, client.ErrUnavailable)
		a.isLeader(t, client.ErrUnavailable)
		if elapsed := time.Since(start); elapsed != 20*time.Second {
			t.Errorf("two attempts took %v, want 10s each", elapsed)
		}
		a.wantLog(t, "did not start", 2)
		a.heal()
		advance(time.Minute)
		a.lock(t.Context(), t, nil)
		a.isLeader(t, nil)
	})
}

func TestElectorKeepsLeaderUntilLoss(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		a.isLeader(t, nil)
		advance(3 * atLeast)
		b.isLeader(t, client.ErrNotAcquired)
		a.isLeader(t, nil)
		a.isLeader(t, nil) // another job that is due at the same time
		ctx, cancel := a.elector.Context(t.Context())
		defer cancel()
		a.wantToken(ctx, t, "scheduler")
		follower, cancelFollower := b.elector.Context(t.Context())
		defer cancelFollower()
		wantError(t, "cause on a follower", context.Cause(follower), cron.ErrNoLock)

		a.partition()
		<-ctx.Done()
		wantError(t, "cause", context.Cause(ctx), client.ErrLockLost)
		advance(atLeast)
		b.isLeader(t, nil)
		a.heal()
		advance(time.Minute)
		a.isLeader(t, client.ErrNotAcquired)
		a.wantLog(t, "lost its lock", 1)
		b.wantLog(t, "\n", 0)
	})
}

func TestNewLeaderDoesNotRepeatRecentRun(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		a.isLeader(t, nil)
		advance(3 * atLeast)
		a.isLeader(t, nil)
		wantError(t, "Close", a.elector.Close(t.Context()), nil)
		advance(atLeast - time.Second)
		b.isLeader(t, client.ErrNotAcquired)
		advance(2 * time.Second)
		a.isLeader(t, client.ErrClosed)
		b.isLeader(t, nil)
	})
}

func TestInvalidArguments(t *testing.T) {
	c := &client.Client{}
	locker := func(c *client.Client, atLeast time.Duration, opts ...cron.Option) error {
		_, err := cron.NewLocker[cron.Lock](c, "", atLeast, opts...)
		return err
	}
	_, wrongType := cron.NewLocker[*client.Lock](c, "", atLeast)
	_, emptyName := cron.NewElector(c, "", atLeast)
	for want, err := range map[string]error{
		"client":         locker(nil, atLeast),
		"logger":         locker(c, atLeast, cron.Logger(nil)),
		"hold time 50ns": locker(c, 50),
		"hold time -1s":  locker(c, -time.Second),
		"hold time 744h": locker(c, 31*24*time.Hour),
		"timeout 0s":     locker(c, atLeast, cron.Timeout(0)),
		"timeout 50s":    locker(c, atLeast, cron.Timeout(atLeast)),
		"type argument":  wrongType,
		"election name":  emptyName,
	} {
		if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want ErrInvalid that mentions %q", err, want)
		}
	}
}

// A blockedLog blocks each write until it is closed.
type blockedLog chan struct{}

func (b blockedLog) Write(line []byte) (int, error) {
	<-b
	return len(line), nil
}

// TestBlockedLogger blocks the report of a lost lock, which must affect only the call that logs it.
func TestBlockedLogger(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, _ *replica) {
		ctx, log := t.Context(), make(blockedLog)
		defer close(log)
		logger := func() cron.Option { return cron.Logger(slog.New(slog.NewTextHandler(log, nil))) }
		var err error
		a.locker, err = cron.NewLocker[cron.Lock](a.client, "jobs/", 0, logger())
		wantError(t, "NewLocker", err, nil)
		a.elector, err = cron.NewElector(a.client, "scheduler", 0, logger())
		wantError(t, "NewElector", err, nil)
		run := a.lock(ctx, t, nil)
		a.isLeader(t, nil)
		a.partition()
		advance(time.Minute)
		a.heal()
		advance(time.Minute)
		returned := make(chan error, 2)
		go func() { returned <- run.Unlock(ctx) }()
		go func() { returned <- a.elector.IsLeader(ctx) }()
		advance(time.Minute)
		if len(returned) > 0 {
			t.Fatalf("a call returned %v without logging the loss", <-returned)
		}
		a.lock(ctx, t, nil)
		a.isLeader(t, nil)
		wantError(t, "Close", a.elector.Close(ctx), nil)
	})
}

// TestElectorClosesDuringElection checks that Close does not wait for an election, and that the
// election does not leave a leader behind.
func TestElectorClosesDuringElection(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		a.partition()
		elected := make(chan error, 1)
		go func() { elected <- a.elector.IsLeader(t.Context()) }()
		synctest.Wait()
		wantError(t, "Close", a.elector.Close(t.Context()), nil)
		a.heal()
		wantError(t, "IsLeader", <-elected, client.ErrClosed)
		b.isLeader(t, nil)
	})
}

// TestCloseWaitsForJob closes the client or the elector while a job is slow to stop.
func TestCloseWaitsForJob(t *testing.T) {
	for _, test := range []struct {
		name, lock   string
		closeElector bool
		timeout      time.Duration
		want         error
	}{
		{"locker", "jobs/report", false, time.Minute, nil},
		{"client of an elector", "scheduler", false, time.Minute, nil},
		{"elector", "scheduler", true, time.Minute, nil},
		{"elector with a timeout", "scheduler", true, time.Second, context.DeadlineExceeded},
	} {
		withReplicas(t, func(t *testing.T, a, b *replica) {
			jobContext, end := a.elector.Context, func() {}
			if test.lock == "scheduler" {
				a.isLeader(t, nil)
			} else {
				run := a.lock(t.Context(), t, nil)
				jobContext, end = a.locker.Context, func() { _ = run.Unlock(t.Context()) }
				time.Sleep(atLeast)
			}
			job, cancelJob := jobContext(t.Context())
			var stopped atomic.Bool
			go func() {
				<-job.Done()
				time.Sleep(5 * time.Second)
				stopped.Store(true)
				cancelJob()
				end()
			}()
			closeIt, closed := a.client.Close, make(chan error, 1)
			if test.closeElector {
				closeIt = a.elector.Close
			}
			ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
			defer cancel()
			go func() {
				err := closeIt(ctx)
				if err == nil && !stopped.Load() {
					t.Errorf("%s: Close returned while the job was running", test.name)
				}
				closed <- err
			}()
			_, err := b.client.Lock(t.Context(), test.lock, client.MaxWait(6*time.Second))
			wantError(t, test.name+": next holder", err, nil)
			if !stopped.Load() {
				t.Errorf("%s: the lock was released while the job was running", test.name)
			}
			wantError(t, test.name+": Close", <-closed, test.want)
			wantError(t, test.name+": job", context.Cause(job), client.ErrReleased)
			time.Sleep(time.Minute)
		})
	}
}

func TestJobClosesItsElector(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		a.isLeader(t, nil)
		job, cancel := a.elector.Context(t.Context())
		defer cancel()
		wantError(t, "Close", a.elector.Close(job), nil)
		wantError(t, "job", context.Cause(job), client.ErrReleased)
		_, err := b.client.TryLock(t.Context(), "scheduler")
		wantError(t, "next holder", err, nil)
	})
}

func TestShutdownLetsJobsFinish(t *testing.T) {
	withReplicas(t, func(t *testing.T, a, b *replica) {
		a.isLeader(t, nil)
		run := a.lock(t.Context(), t, nil)
		job, endJob := a.elector.Context(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- a.client.Shutdown(t.Context()) }()
		_, err := b.client.Lock(t.Context(), "scheduler", client.MaxWait(5*time.Second))
		wantError(t, "standby during the job", err, client.ErrNotAcquired)
		a.isLeader(t, client.ErrClosed)
		wantError(t, "job", job.Err(), nil)
		endJob()
		_, err = b.client.Lock(t.Context(), "scheduler", client.MaxWait(time.Second))
		wantError(t, "standby after the job", err, nil)
		wantError(t, "Unlock", run.Unlock(t.Context()), nil)
		wantError(t, "Shutdown", <-stopped, nil)
	})
}
