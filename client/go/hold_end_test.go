package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// hold contains the methods that locks, leases and sessions have in common.
type hold interface {
	Context() context.Context
	ValidUntil() time.Time
}

// checkEnded waits for the hold to end and checks that its validity deadline no longer advances.
func checkEnded(t *testing.T, name string, h hold) {
	t.Helper()
	<-h.Context().Done()
	until := h.ValidUntil()
	if until.After(time.Now()) {
		t.Errorf("%s: the hold has ended but is valid for %v", name, time.Until(until))
	}
	time.Sleep(10 * time.Second)
	synctest.Wait()
	if later := h.ValidUntil(); !later.Equal(until) {
		t.Errorf("%s: ValidUntil moved by %v after the end", name, later.Sub(until))
	}
}

func TestValidUntilStopsWhenTheHoldEnds(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		operator, ctx := env.newClient("operator"), t.Context()
		breakWith := func(o client.BreakOptions) func(*client.Lock) error {
			return func(l *client.Lock) error { return operator.Break(ctx, l.Name(), l.Token(), o) }
		}
		for name, end := range map[string]func(*client.Lock) error{
			"unlock":    func(l *client.Lock) error { return l.Unlock(ctx) },
			"close":     func(l *client.Lock) error { return l.Session().Close(ctx) },
			"break now": breakWith(client.BreakOptions{Now: true}),
			"break":     breakWith(client.BreakOptions{Grace: time.Second}),
		} {
			l := mustLock(t, env.newClient("a"), name, client.AtLeast(time.Hour))
			must(t, end(l))
			checkEnded(t, name, l)
		}

		c := env.newClient("a")
		l := mustLock(t, c, "stop", client.StopOnBreak())
		must(t, breakWith(client.BreakOptions{Grace: time.Hour})(l))
		time.Sleep(time.Minute)
		if l.Err() == nil || !l.ValidUntil().After(time.Now()) {
			t.Errorf("during the grace period: Err() = %v, valid for %v; want an error and a future deadline", l.Err(),
				time.Until(l.ValidUntil()))
		}
		must(t, breakWith(client.BreakOptions{Now: true})(l))
		time.Sleep(time.Second)
		checkEnded(t, "break now during the grace period", l)

		lease := mustGet[*client.Lease](t)(c.AcquireLease(ctx, "lease", time.Hour))
		must(t, lease.Release(ctx))
		checkEnded(t, "lease", lease)
		s := c.Session()
		must(t, s.Close(ctx))
		checkEnded(t, "session", s)
	})
}

// TestWithLockReportsLossDetectedByUnlock breaks a lock and drops the revocation, so that only the
// release detects the loss.
func TestWithLockReportsLossDetectedByUnlock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.drop(wire.TypeRevoked)
		err := c.WithLock(t.Context(), "x", func(ctx context.Context, l *client.Lock) error {
			return env.newClient("b").Break(ctx, "x", l.Token(), client.BreakOptions{Now: true})
		})
		if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("WithLock returned %v, want ErrLockLost and ErrNotHeld", err)
		}
	})
}

func TestWithLockReportsClose(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		must(t, c.WithLock(ctx, "x", func(ctx context.Context, l *client.Lock) error { return l.Unlock(ctx) }))
		err := c.WithLock(ctx, "x", func(_ context.Context, l *client.Lock) error {
			must(t, l.Session().Close(ctx))
			return l.Unlock(ctx)
		})
		if !errors.Is(err, client.ErrClosed) {
			t.Errorf("WithLock returned %v, want ErrClosed", err)
		}

		var lost error
		err = c.RunElection(ctx, "e", client.Callbacks{
			Lead: func(context.Context, *client.Leadership) error { return c.Close(ctx) },
			Lost: func(err error) { lost = err },
		})
		if !errors.Is(err, client.ErrClosed) || !errors.Is(lost, client.ErrLockLost) {
			t.Errorf("RunElection returned %v and passed %v to Lost, want ErrClosed and ErrLockLost", err, lost)
		}
	})
}

// hasEnded reports whether a lease handle has ended, as opposed to awaiting its first renewal.
func hasEnded(l *client.Lease) bool {
	err := l.Err()
	return err != nil && !errors.Is(err, client.ErrInvalid)
}

func TestLeaseHandlesEndBeforeRequestIsSent(t *testing.T) {
	for name, end := range map[string]func(context.Context, *client.Lease) error{
		"release":   func(ctx context.Context, l *client.Lease) error { return l.Release(ctx) },
		"take over": func(ctx context.Context, l *client.Lease) error { return errOf(l.TakeOver(ctx, time.Second)) },
	} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, p := env.newProxiedClient("a")
			lease := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour))
			other := c.Lease(lease.Ref())
			must(t, other.Renew(t.Context(), time.Hour))
			sent := 0
			p.withMutex(func() {
				p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
					if m.Type() == wire.TypeReleaseLease || m.Type() == wire.TypeTakeLease {
						sent++
						if !hasEnded(lease) || !hasEnded(other) || !hasEnded(c.Lease(lease.Ref())) {
							t.Errorf("%s: a handle is valid while the request is in flight", name)
						}
					}
					return []wire.Message{m}, nil
				}
			})
			// The request cancels the lease's context, which must not abort the request itself.
			must(t, end(other.Context(), other))
			p.withMutex(func() {
				if sent == 0 {
					t.Errorf("%s: no request was sent", name)
				}
			})
		})
	}
}

func TestLeaseStaysEndedWhileTakeOverIsPending(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		old := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour))
		p.drop(wire.TypeReply)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := old.TakeOver(ctx, time.Minute); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("takeover without a response: got %v, want DeadlineExceeded", err)
		}
		if !hasEnded(c.Lease(old.Ref())) || !hasEnded(old) {
			t.Error("a handle to the old lease is still valid, want all handles ended")
		}
		p.withMutex(func() { p.onResponse = nil })
		must(t, mustGet[*client.Lease](t)(old.TakeOver(t.Context(), time.Minute)).Err())
	})
}

func TestUnsentTakeOverKeepsLease(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		lease := mustGet[*client.Lease](t)(env.newClient("a").AcquireLease(t.Context(), "x", time.Hour))
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := lease.TakeOver(canceled, time.Minute); !errors.Is(err, context.Canceled) {
			t.Errorf("takeover with a canceled context: got %v, want Canceled", err)
		}
		if _, err := lease.TakeOver(t.Context(), 0); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("takeover with a zero TTL: got %v, want ErrInvalid", err)
		}
		must(t, lease.Err())
	})
}

func TestLeaseEndsOnRevocation(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		broken := mustGet[*client.Lease](t)(a.AcquireLease(ctx, "x", time.Hour))
		taken := a.Lease(mustGet[*client.Lease](t)(b.AcquireLease(ctx, "y", time.Hour)).Ref())
		must(t, taken.Renew(ctx, time.Hour))
		must(t, b.Break(ctx, "x", broken.Token(), client.BreakOptions{Now: true}))
		must(t, errOf(b.Lease(taken.Ref()).TakeOver(ctx, time.Hour)))
		time.Sleep(time.Second)
		if !errors.Is(broken.Err(), client.ErrBroken) || !errors.Is(taken.Err(), client.ErrBroken) {
			t.Errorf("broken lease: Err() = %v; lease that was taken over: Err() = %v; want ErrBroken for both",
				broken.Err(), taken.Err())
		}
	})
}

// orphanLease makes the cluster grant the lease "x" to c while c's host, "a", is partitioned, and
// waits until c's session has expired. It leaves the partition in place. The returned channel
// receives the result of AcquireLease.
func orphanLease(t *testing.T, env *testEnv, c, other *client.Client) <-chan error {
	t.Helper()
	holder := mustLock(t, other, "x")
	acquired := make(chan error)
	go func() { acquired <- errOf(c.AcquireLease(t.Context(), "x", time.Hour)) }()
	time.Sleep(time.Second)
	env.partition("a")
	must(t, holder.Unlock(t.Context()))
	time.Sleep(2 * client.DefaultTTL)
	synctest.Wait()
	return acquired
}

func TestOrphanedLeaseIsFoundWithoutListPermission(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.reject(wire.TypeListSessions, 100, wire.Failure{Code: wire.Forbidden, NoEffect: true})
		acquired := orphanLease(t, env, c, env.newClient("b"))
		env.heal("a")
		must(t, <-acquired)
	})
}

func TestCloseReleasesOrphanedLease(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, other := env.newClient("a"), env.newClient("b")
		acquired := orphanLease(t, env, c, other)
		time.AfterFunc(time.Second, func() { env.heal("a") })
		must(t, c.Close(t.Context()))
		if err := <-acquired; !errors.Is(err, client.ErrClosed) {
			t.Fatalf("AcquireLease returned %v, want ErrClosed", err)
		}
		must(t, errOf(other.TryLock(t.Context(), "x")))
	})
}

// TestLostSessionKeepsItsLockDelay drops only keepalive responses, so that the client's Close
// arrives. The lease request makes the client wait for the end of the session, with or without the
// permission to read it.
func TestLostSessionKeepsItsLockDelay(t *testing.T) {
	const lockDelay = 50 * time.Second
	for _, mayReadSessions := range []bool{true, false} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, p := env.newProxiedClient("a")
			other := env.newClient("b")
			l := mustGet[*client.Lock](t)(c.Lock(t.Context(), "x", client.LockDelay(lockDelay)))
			blocker := mustLock(t, other, "lease")
			leased := make(chan error)
			go func() {
				_, err := c.AcquireLease(t.Context(), "lease", time.Minute)
				leased <- err
			}()
			p.withMutex(func() {
				p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
					if get, ok := m.(*wire.GetSession); ok && !mayReadSessions {
						return nil, []wire.Message{&wire.Failure{ID: get.ID, Code: wire.Forbidden, NoEffect: true}}
					}
					return []wire.Message{m}, nil
				}
				p.onResponse = func(m wire.Message) []wire.Message {
					if m.Type() == wire.TypeKeepAliveResponse && l.Err() == nil {
						return nil
					}
					return []wire.Message{m}
				}
			})
			<-l.Context().Done()
			lostAt := time.Now()
			next := mustLock(t, other, "x")
			if how := next.Previous().How; how != client.EndExpired || time.Since(lostAt) < lockDelay {
				t.Errorf("the lock was granted %v after the loss and had ended as %v", time.Since(lostAt), how)
			}
			must(t, blocker.Unlock(t.Context()))
			must(t, <-leased)
		})
	}
}
