package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestAtLeast checks that the lock stays unavailable for the minimum hold time, even if the
// work finishes early or the holder exits, and for as long as longer work takes.
func TestAtLeast(t *testing.T) {
	tier.Full(t)
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		b, ctx := env.newClient("b"), t.Context()
		// timeUntilFree waits until b can acquire the lock and returns the time elapsed since
		// start.
		timeUntilFree := func(start time.Time) time.Duration {
			l := mustGet[*client.Lock](t)(b.Lock(ctx, "a"))
			must(t, l.Unlock(ctx))
			return time.Since(start)
		}
		checkDelay := func(name string, elapsed, want time.Duration) {
			if elapsed < want || elapsed > want+2*time.Second {
				t.Errorf("%s: lock became free after %v, want %v", name, elapsed, want)
			}
		}
		for _, test := range []struct {
			name                string
			atLeast, work, want time.Duration
		}{
			{"short work", 50 * time.Second, time.Second, 50 * time.Second},
			{"work just under the minimum", 50 * time.Second, 49 * time.Second, 50 * time.Second},
			{"work longer than the minimum", 50 * time.Second, 3 * time.Minute, 3 * time.Minute},
			{"minimum shorter than the TTL", 5 * time.Second, time.Second, 5 * time.Second},
		} {
			a := env.newClient("a")
			start := time.Now()
			l := mustGet[*client.Lock](t)(a.TryLock(ctx, "a", client.AtLeast(test.atLeast)))
			time.Sleep(test.work)
			must(t, l.Err())
			must(t, l.Unlock(ctx))
			if !errors.Is(l.Err(), client.ErrReleased) || !errors.Is(context.Cause(l.Context()), client.ErrReleased) {
				t.Errorf("%s: Err() after Unlock = %v, want ErrReleased", test.name, l.Err())
			}
			must(t, a.Close(ctx))
			checkDelay(test.name, timeUntilFree(start), test.want)
		}
		a := env.newClient("a")
		start := time.Now()
		_ = mustGet[*client.Lock](t)(a.Lock(ctx, "a", client.AtLeast(50*time.Second)))
		must(t, a.Close(ctx))
		if elapsed := time.Since(start); elapsed > 5*time.Second {
			t.Errorf("Close took %v, want it not to wait for the minimum hold", elapsed)
		}
		checkDelay("holder exited", timeUntilFree(start), 50*time.Second)
		if _, err := b.TryLock(ctx, "a", client.AtLeast(0)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("AtLeast with a zero duration: got %v, want ErrInvalid", err)
		}
	})
}

// TestLostReentryKeepsEnclosingHold loses the session while a re-entry with a minimum hold time is
// unanswered. The cleanup of that request must not release the enclosing hold, because work may
// still be running under it during the lock-delay.
func TestLostReentryKeepsEnclosingHold(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		outer := mustLock(t, c, "x", client.LockDelay(time.Minute))
		p.drop(wire.TypeReply)
		go func() { _, _ = c.Lock(outer.Context(), "x", client.Reentrant(), client.AtLeast(time.Hour)) }()
		time.Sleep(time.Second)
		env.partition("a")
		time.Sleep(2 * client.DefaultTTL)
		p.withMutex(func() { p.onResponse = nil })
		env.heal("a")
		time.Sleep(client.DefaultTTL)
		if _, err := env.newClient("b").TryLock(t.Context(), "x"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock during the lock-delay: got %v, want ErrNotAcquired", err)
		}
	})
}

// withShortTTL runs f with a client on host "a" whose session has a TTL of 6 seconds.
func withShortTTL(t *testing.T, nodes int, f func(t *testing.T, env *testEnv, c *client.Client)) {
	t.Helper()
	withCluster(t, nodes, func(t *testing.T, env *testEnv) {
		f(t, env, env.newClient("a", func(c *client.Config) { c.TTL = 6 * time.Second }))
	})
}

func TestAtLeastKeepsLockUnavailable(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, env *testEnv, c *client.Client) {
		b, ctx := env.newClient("b"), t.Context()
		for _, test := range []struct{ atLeast, work time.Duration }{
			{20 * time.Second, time.Second},
			{20 * time.Second, 18 * time.Second},
			{2 * time.Second, 0},
			{2 * time.Second, 20 * time.Second},
		} {
			l := mustGet[*client.Lock](t)(c.LockAll(ctx, []string{"x", "y"}, client.AtLeast(test.atLeast)))
			time.Sleep(test.work)
			must(t, l.SetValue(ctx, []byte("v")))
			must(t, l.Unlock(ctx))
			if remaining := test.atLeast - test.work; remaining > 0 {
				time.Sleep(remaining - 500*time.Millisecond)
				if _, err := b.TryLock(ctx, "y"); !errors.Is(err, client.ErrNotAcquired) {
					t.Fatalf("%v: TryLock during the minimum hold: got %v, want ErrNotAcquired", test, err)
				}
				time.Sleep(2 * time.Second)
			}
			must(t, mustGet[*client.Lock](t)(b.TryLock(ctx, "y")).Unlock(ctx))
		}
	})
}

func TestAtLeastWithSlotsAndBreak(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, env *testEnv, c *client.Client) {
		b, ctx := env.newClient("b"), t.Context()
		mustLock(t, b, "pool", client.Slots(2))
		notified := make(chan *client.BrokenError, 1)
		l := mustGet[*client.Lock](t)(c.Lock(ctx, "pool", client.AtLeast(time.Hour), client.Slots(2),
			client.OnBreak(func(e *client.BrokenError) { notified <- e })))
		if l.Slot() != 1 {
			t.Errorf("Slot() = %d, want 1", l.Slot())
		}
		must(t, b.Break(ctx, "pool", l.Token(), client.BreakOptions{By: "operator", Grace: time.Minute}))
		if e := <-notified; e.By != "operator" || l.Err() != nil {
			t.Errorf("OnBreak got %v and Err() = %v, want a break by operator and a valid lock", e, l.Err())
		}
		if err := l.Unlock(ctx); err != nil {
			t.Errorf("Unlock within the grace period: %v", err)
		}
		must(t, errOf(b.TryLock(ctx, "pool", client.Slots(2))))
	})
}

// TestAtLeastRecoversAGrantOfALostSession loses the session before the grant arrives. The minimum
// hold must not keep the lock unavailable, because the caller never received the grant.
func TestAtLeastRecoversAGrantOfALostSession(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, env *testEnv, c *client.Client) {
		holder := mustLock(t, env.newClient("b"), "x")
		acquired := make(chan error)
		go func() {
			acquired <- errOf(c.Lock(t.Context(), "x", client.AtLeast(time.Hour), client.MaxWait(time.Minute)))
		}()
		time.Sleep(time.Second)
		env.partition("a")
		must(t, holder.Unlock(t.Context()))
		time.Sleep(client.DefaultTTL)
		env.heal("a")
		must(t, <-acquired)
	})
}

func TestTryLockWithAtLeastRecoversAGrantOfALostSession(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		mustLock(t, c, "other")
		p.drop(wire.TypeReply)
		acquired := make(chan error)
		go func() { acquired <- errOf(c.TryLock(t.Context(), "x", client.AtLeast(time.Hour))) }()
		time.Sleep(time.Second)
		env.partition("a")
		time.Sleep(2 * client.DefaultTTL)
		p.withMutex(func() { p.onResponse = nil })
		env.heal("a")
		must(t, <-acquired)
	})
}

// TestLostRequestKeepsEarlierMinimumHold loses the session while a request waits behind the
// client's own minimum hold. The cleanup of that request must not release the earlier hold.
func TestLostRequestKeepsEarlierMinimumHold(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, env *testEnv, c *client.Client) {
		must(t, mustLock(t, c, "x", client.AtLeast(time.Hour)).Unlock(t.Context()))
		acquired := make(chan error)
		go func() {
			acquired <- errOf(c.Lock(t.Context(), "x", client.AtLeast(time.Hour), client.MaxWait(time.Minute)))
		}()
		time.Sleep(time.Second)
		env.partition("a")
		time.Sleep(client.DefaultTTL)
		env.heal("a")
		if err := <-acquired; !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("Lock during the earlier minimum hold: got %v, want ErrNotAcquired", err)
		}
	})
}

func TestAtLeastSurvivesOneHungNode(t *testing.T) {
	for hung := range 3 {
		withShortTTL(t, 3, func(t *testing.T, env *testEnv, c *client.Client) {
			l := mustLock(t, c, "x", client.AtLeast(time.Second))
			time.Sleep(5 * time.Second)
			for _, other := range []string{"a", env.Name((hung + 1) % 3), env.Name((hung + 2) % 3)} {
				env.Net.Cut(other, env.Name(hung))
			}
			time.Sleep(15 * time.Second)
			if err := l.Err(); err != nil {
				t.Errorf("lock was lost while node %d was hung: %v", hung, err)
			}
		})
	}
}

func TestAtLeastSupportsReleaseAndHandOver(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustLock(t, a, "x", client.AtLeast(2*time.Second), client.LockDelay(time.Minute))
		must(t, l.Unlock(ctx))
		next := mustLock(t, b, "x", client.AtLeast(time.Hour), client.MaxWait(10*time.Second))
		if next.Previous().How != client.EndReleased {
			t.Errorf("previous hold ended as %v, want released", next.Previous().How)
		}

		successor := make(chan error)
		go func() { successor <- errOf(a.Lock(ctx, "x", client.MaxWait(time.Minute))) }()
		time.Sleep(time.Second)
		must(t, next.HandOver(ctx, client.Waiter{}, time.Second))
		must(t, <-successor)

		_, err := a.TryLease(ctx, "y", time.Minute, client.AtLeast(time.Minute))
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("TryLease with AtLeast: got %v, want ErrInvalid", err)
		}
	})
}

// TestAtLeastValidityExcludesTheResponseDelay delays the grant. A break can happen during the
// delay, so the validity must not start when the response arrives.
func TestAtLeastValidityExcludesTheResponseDelay(t *testing.T) {
	withShortTTL(t, 1, func(t *testing.T, env *testEnv, c *client.Client) {
		const delay, ttl = 400 * time.Millisecond, 6 * time.Second
		mustLock(t, c, "other")
		env.Net.Delay("a", env.Name(0), delay)
		l := mustLock(t, c, "x", client.AtLeast(time.Hour))
		if remaining, limit := time.Until(l.ValidUntil()), ttl-2*delay; remaining > limit {
			t.Errorf("the lock is valid for %v, want at most %v", remaining, limit)
		}
		time.Sleep(2 * ttl)
		must(t, l.Unlock(t.Context()))
	})
}
