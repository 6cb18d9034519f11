package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

// wantForfeited checks that the lock-delay of "x" is running.
func wantForfeited(t *testing.T, c *client.Client) {
	t.Helper()
	if h := mustGet[client.LockInfo](t)(c.Get(t.Context(), "x")).Holders[0]; h.Ended != client.EndExpired {
		t.Errorf("the hold has the end reason %v, want expired", h.Ended)
	}
}

func TestTimeLimitReleasesAfterStopTime(t *testing.T) {
	stopTimes := map[time.Duration]time.Duration{6 * time.Second: 2 * time.Second, time.Minute: 5 * time.Second}
	for ttl, stopTime := range stopTimes {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c := env.newClient("a", func(c *client.Config) { c.TTL = ttl })
			outer := mustLock(t, c, "x", client.AtMost(time.Second), client.LockDelay(time.Minute))
			ctx := mustGet[*client.Lock](t)(c.Lock(outer.Context(), "x", client.Reentrant())).Context()
			time.Sleep(time.Second + stopTime - time.Millisecond)
			wantMatch(t, context.Cause(ctx), client.ErrTimeLimit)
			if h := firstHolder(t, c, "x"); h.Ended != client.EndUnknown {
				t.Errorf("TTL %v: the hold has ended during the stop time", ttl)
			}
			outer.Progress()
			time.Sleep(100 * time.Millisecond)
			wantForfeited(t, c)
			wantMatch(t, outer.Unlock(t.Context()), client.ErrLockLost)
		})
	}
}

func TestTimeLimitOverridesResult(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "x", client.AtMost(time.Second), client.BackgroundRelease(), client.ExpectEvery(time.Hour))
		time.Sleep(time.Second)
		l.Progress()
		must(t, l.SetResult(client.Result{Outcome: client.OutcomeSucceeded}))
		wantMatch(t, l.Unlock(t.Context()), client.ErrTimeLimit)
		want := client.Result{Outcome: client.OutcomeInterrupted, Message: "time limit of 1s exceeded"}
		if got := onlyJob(t, c).Last; got == nil || got.Result != want {
			t.Errorf("got the run %+v, want the result %+v", got, want)
		}
	})
}

func TestTimeLimitEndsAtUnlock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "x", client.AtMost(time.Second), client.LockDelay(time.Minute))
		env.partition("a")
		time.AfterFunc(2*time.Second, func() { env.heal("a") })
		must(t, l.Unlock(t.Context()))
		must(t, errOf(c.TryLock(t.Context(), "x")))
	})
}

func TestProgressRestartsInnermostLimit(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, lock := env.newClient("a"), mustGet[*client.Lock](t)
		client.Progress(t.Context())
		outer := mustLock(t, c, "outer", client.AtMost(3*time.Second))
		inner := lock(c.Lock(outer.Context(), "inner", client.AtMost(3*time.Second)))
		unlimited := lock(c.Lock(inner.Context(), "unlimited"))
		for range 10 {
			time.Sleep(time.Second)
			client.Progress(unlimited.Context())
		}
		wantMatch(t, outer.Err(), client.ErrTimeLimit)
		must(t, inner.Err())
	})
}

func TestTimeLimitKeepsMinimumHold(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, _ *testEnv, c *client.Client) {
		l := mustLock(t, c, "x", client.AtLeast(time.Minute), client.AtMost(time.Second))
		time.Sleep(50 * time.Second)
		wantMatch(t, l.Err(), client.ErrTimeLimit)
		wantMatch(t, errOf(c.TryLock(t.Context(), "x")), client.ErrNotAcquired)
		mustLock(t, c, "x", client.MaxWait(15*time.Second))
	})
}

func TestTimeLimitWithBlockedExporter(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		c := env.newClient("a", b.asExporter)
		b.armed.Store(true)
		done := make(chan error)
		go func() {
			done <- errOf(c.Lock(t.Context(), "x", client.AtMost(time.Second), client.LockDelay(time.Minute)))
		}()
		time.Sleep(10 * time.Second)
		wantForfeited(t, env.newClient("b"))
		b.release(t)
		wantMatch(t, <-done, client.ErrTimeLimit)
	})
}

func TestTimeLimitAfterLossKeepsCause(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		l := mustLock(t, env.newClient("a"), "x", client.AtMost(2*client.DefaultTTL))
		env.partition("a")
		time.Sleep(3 * client.DefaultTTL)
		wantMatch(t, l.Unlock(t.Context()), client.ErrSessionExpired)
	})
}

func TestStuckLeaderLosesItsPriority(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		stuck, healthy := env.newClient("a"), env.newClient("b")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		hang := client.Callbacks{Lead: func(ctx context.Context, _ *client.Leadership) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		go func() { _ = stuck.RunElection(ctx, "x", hang, client.Priority(9), client.AtMost(time.Minute)) }()
		time.Sleep(time.Second)
		go func() { _ = healthy.RunElection(ctx, "x", hang) }()
		time.Sleep(2 * time.Minute)
		if h := firstHolder(t, healthy, "x"); h.Session != healthy.Session().ID() {
			t.Errorf("the leader is %s, want the healthy candidate", h.Identity)
		}
	})
}
