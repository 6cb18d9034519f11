package client_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// checkFreeAfter checks that the lock "x" becomes available d from now, give or take 100 ms.
func checkFreeAfter(t *testing.T, c *client.Client, d time.Duration) *client.Lock {
	t.Helper()
	start := time.Now()
	l := mustLock(t, c, "x")
	if waited := time.Since(start); (waited - d).Abs() > 100*time.Millisecond {
		t.Errorf("lock became available after %v, want %v", waited, d)
	}
	return l
}

func TestReleaseAfterKeepsLockUnavailable(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustGet[*client.Lease](t)(a.AcquireLease(ctx, "x", time.Hour))
		for _, d := range []time.Duration{-time.Second, 721 * time.Hour} {
			if err := l.ReleaseAfter(ctx, d); !errors.Is(err, client.ErrInvalid) || l.Err() != nil {
				t.Errorf("ReleaseAfter(%v) = %v and Err() = %v, want ErrInvalid and a valid lease", d, err, l.Err())
			}
		}
		must(t, b.Lease(l.Ref()).ReleaseAfter(ctx, 5*time.Second))
		if err := b.Lease(l.Ref()).Renew(ctx, time.Hour); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("Renew after the release: got %v, want ErrNotHeld", err)
		}
		if p := checkFreeAfter(t, a, 5*time.Second).Previous(); p.How != client.EndReleased {
			t.Errorf("previous hold ended as %v, want released", p.How)
		}
	})
}

func TestCanceledReleaseAfterKeepsItsDelay(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		l := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour))
		ctx, cancel := context.WithCancel(t.Context())
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeReleaseLease && ctx.Err() == nil {
					cancel()
					return nil, nil
				}
				return []wire.Message{m}, nil
			}
		})
		if err := l.ReleaseAfter(ctx, 5*time.Second); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want context.Canceled", err)
		}
		checkFreeAfter(t, env.newClient("b"), 5*time.Second)
	})
}

func TestRejectedReleaseAfterKeepsLease(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.reject(wire.TypeReleaseLease, 1, wire.Failure{Code: wire.Forbidden, NoEffect: true})
		ctx := t.Context()
		l := mustGet[*client.Lease](t)(c.AcquireLease(ctx, "x", time.Hour))
		if err := l.ReleaseAfter(ctx, time.Second); !errors.Is(err, client.ErrForbidden) {
			t.Fatalf("got %v, want ErrForbidden", err)
		}
		must(t, c.Lease(l.Ref()).Renew(ctx, time.Hour))
	})
}

func TestShortLease(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		if _, err := c.TryLease(ctx, "x", time.Millisecond-1); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("TTL below 1 ms: got %v, want ErrInvalid", err)
		}
		l := mustGet[*client.Lease](t)(c.TryLease(ctx, "x", 200*time.Millisecond))
		l = mustGet[*client.Lease](t)(l.TakeOver(ctx, 200*time.Millisecond))
		must(t, l.Renew(ctx, 200*time.Millisecond))
		must(t, l.Err())
		checkFreeAfter(t, c, 280*time.Millisecond)
		if margin := time.Since(l.ValidUntil()); margin < 100*time.Millisecond || l.Err() == nil {
			t.Errorf("lock was granted %v after the validity deadline, want at least 100ms", margin)
		}
	})
}

// TestDelayedRequestOutlivesItsHandle holds back a request that gives up a lease, so that it can
// still take effect after a later renewal.
func TestDelayedRequestOutlivesItsHandle(t *testing.T) {
	for name, end := range map[string]func(context.Context, *client.Lease) error{
		"release":   func(ctx context.Context, l *client.Lease) error { return l.Release(ctx) },
		"take over": func(ctx context.Context, l *client.Lease) error { return errOf(l.TakeOver(ctx, time.Second)) },
	} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, p := env.newProxiedClient("a")
			ref := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour)).Ref()
			p.withMutex(func() {
				p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
					if m.Type() == wire.TypeReleaseLease || m.Type() == wire.TypeTakeLease {
						return nil, nil
					}
					return []wire.Message{m}, nil
				}
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := end(ctx, c.Lease(ref)); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("%s: got error %v, want DeadlineExceeded", name, err)
			}
			for _, wait := range []time.Duration{0, 2 * time.Minute} { // the background release gives up
				time.Sleep(wait)
				runtime.GC()
				l := c.Lease(ref)
				endedAtCreation := hasEnded(l)
				if err := l.Renew(t.Context(), time.Hour); !errors.Is(err, client.ErrNotHeld) {
					t.Errorf("%s: Renew returned %v after %v, want ErrNotHeld", name, err, wait)
				}
				if !endedAtCreation || !hasEnded(l) || l.ValidUntil().After(time.Now()) {
					t.Errorf("%s: a new handle is valid after %v", name, wait)
				}
			}
			p.withMutex(func() { p.onRequest = nil })
			must(t, c.Lease(ref).Release(t.Context()))
			if hasEnded(c.Lease(ref)) {
				t.Errorf("%s: the client remembers a request that can no longer take effect", name)
			}
		})
	}
}
