package client_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// wantClass checks that err matches class, which may be nil, and no other class.
func wantClass(t *testing.T, err, class error) {
	t.Helper()
	for _, other := range []error{client.ErrNotAcquired, client.ErrLockLost, client.ErrUnavailable, client.ErrInvalid} {
		if want := errors.Is(class, other); errors.Is(err, other) != want {
			t.Errorf("got error %v, want only the class %v", err, class)
		}
	}
}

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func doNothing(context.Context, *client.Lock) error { return nil }

func TestEveryErrorHasOneClass(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		mustLock(t, env.newClient("b"), "busy")
		err := errOf(c.Lock(timeoutContext(t, time.Second), "busy"))
		wantClass(t, err, client.ErrNotAcquired)
		wantMatch(t, err, context.DeadlineExceeded)
		wantClass(t, errOf(c.Lock(ctx, "busy", client.Slots(2))), client.ErrInvalid)
		wantClass(t, errOf(c.Lock(endedContext(t), "free")), nil)
		late, cancel := context.WithTimeoutCause(ctx, 0, errors.New("own cause"))
		defer cancel()
		wantClass(t, errOf(c.Lock(late, "free")), client.ErrUnavailable)

		l := mustLock(t, c, "own")
		wantClass(t, l.Nominate(ctx, client.Waiter{}), client.ErrInvalid)
		must(t, l.Unlock(ctx))
		wantClass(t, l.SetValue(ctx, nil), client.ErrLockLost)

		l = mustLock(t, c, "own")
		env.partition("a")
		wantClass(t, errOf(c.Lock(timeoutContext(t, time.Second), "free")), client.ErrUnavailable)
		wantClass(t, errOf(c.Lock(l.Context(), "nested")), client.ErrLockLost)
		env.heal("a")
		wantClass(t, c.WithLock(ctx, "work", func(context.Context, *client.Lock) error {
			return c.Close(ctx)
		}), client.ErrUnavailable)
		wantClass(t, errOf(c.Lock(ctx, "free")), client.ErrUnavailable)
	})
}

func TestUnsentRequestIsNotBusy(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		env.partition("a")
		time.AfterFunc(5*time.Second, func() { env.heal("a") })
		wantClass(t, errOf(c.Lock(t.Context(), "free", client.MaxWait(time.Second))), client.ErrUnavailable)
	})
}

func TestWorkSeesDeadline(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		caller := timeoutContext(t, 10*time.Second)
		want, _ := caller.Deadline()
		err := env.newClient("a").WithLock(caller, "x", func(ctx context.Context, l *client.Lock) error {
			child, cancel := context.WithCancel(ctx)
			defer cancel()
			if got, _ := child.Deadline(); !got.Equal(want) {
				t.Errorf("got deadline %v, want %v", got, want)
			}
			<-child.Done()
			env.wantKept("x")
			return errors.Join(child.Err(), l.Err())
		}, client.LockDelay(time.Minute))
		wantMatch(t, err, context.DeadlineExceeded)
		wantClass(t, err, nil)
		env.wantFreed("x", client.OutcomeInterrupted)
	})
}

func TestReleasesEndAtDeadline(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		handle := mustLock(t, c, "handle")
		lease := mustGet[*client.Lease](t)(c.TryLease(t.Context(), "lease", time.Hour))
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeRelease || m.Type() == wire.TypeReleaseLease {
					return nil, []wire.Message{&wire.Failure{ID: requestID(m), Code: wire.Overloaded, NoEffect: true}}
				}
				return []wire.Message{m}, nil
			}
		})
		caller, margin := timeoutContext(t, time.Second), timeoutContext(t, 1150*time.Millisecond)
		wantMatch(t, c.WithLock(caller, "outer", func(ctx context.Context, _ *client.Lock) error {
			return c.WithLock(ctx, "inner", func(ctx context.Context, _ *client.Lock) error {
				<-ctx.Done()
				return nil
			})
		}), nil)
		wantClass(t, handle.Unlock(caller), client.ErrUnavailable)
		wantClass(t, lease.Release(caller), client.ErrUnavailable)
		wantMatch(t, margin.Err(), nil)

		time.AfterFunc(time.Second, func() { p.withMutex(func() { p.onRequest = nil }) })
		must(t, errOf(c.TryLockAll(t.Context(), []string{"lease", "handle", "outer", "inner"})))
	})
}

// TestSlowNestedReleasesShareTheirWait uses a cluster that confirms each release just in time.
func TestSlowNestedReleasesShareTheirWait(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		env.Net.Delay("a", env.Name(0), 40*time.Millisecond)
		caller, margin := timeoutContext(t, time.Second), timeoutContext(t, 1101*time.Millisecond)
		work := func(ctx context.Context, _ *client.Lock) error {
			<-ctx.Done()
			return nil
		}
		for _, name := range []string{"inner", "middle", "outer"} {
			inner := work
			work = func(ctx context.Context, _ *client.Lock) error { return c.WithLock(ctx, name, inner) }
		}
		must(t, work(caller, nil))
		wantMatch(t, margin.Err(), nil)
	})
}

func TestRequestForOwnLockFailsWithAnyContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, outside := env.newClient("a"), t.Context()
		session := mustGet[*client.Session](t)(c.NewSession(outside, client.SessionConfig{}))
		lock := func(opts ...client.Option) func() error {
			return func() error { return c.WithLock(outside, "x", doNothing, opts...) }
		}
		shared, two := client.Shared(), client.Slots(2)
		for name, test := range map[string]struct {
			outer []client.Option
			inner func() error
			want  error
		}{
			"same lock":     {nil, lock(), client.ErrAlreadyHeld},
			"reentrant":     {nil, lock(client.Reentrant()), nil},
			"other session": {nil, lock(client.InSession(session)), client.ErrAlreadyHeld},
			"upgrade":       {[]client.Option{shared}, lock(), client.ErrAlreadyHeld},
			"downgrade":     {nil, lock(shared), client.ErrAlreadyHeld},
			"two readers":   {[]client.Option{shared}, lock(shared), nil},
			"second slot":   {[]client.Option{two}, lock(two), nil},
			"third slot":    {[]client.Option{two}, lock(two, client.SlotCount(2)), client.ErrAlreadyHeld},
			"outer limit":   {[]client.Option{client.Slots(1)}, lock(two), client.ErrAlreadyHeld},
			"several names": {
				nil, func() error { return errOf(c.LockAll(outside, []string{"y", "x"})) }, client.ErrAlreadyHeld,
			},
			"lease": {
				nil, func() error { return errOf(c.AcquireLease(outside, "x", time.Hour)) }, client.ErrAlreadyHeld,
			},
			"election": {nil, func() error { return errOf(c.Campaign(outside, "x", nil)) }, client.ErrAlreadyHeld},
		} {
			err := c.WithLock(outside, "x", func(context.Context, *client.Lock) error {
				return test.inner()
			}, test.outer...)
			if !errors.Is(err, test.want) {
				t.Errorf("%s: got error %v, want %v", name, err, test.want)
			}
		}
		must(t, c.SetSlots(outside, "x", 2))
		must(t, c.WithLock(outside, "x", func(context.Context, *client.Lock) error {
			return lock(client.Slots(1))()
		}, client.Slots(1)))

		lease := mustGet[*client.Lease](t)(c.TryLease(outside, "leased", time.Hour))
		wantMatch(t, errOf(c.Lock(lease.Context(), "leased")), client.ErrAlreadyHeld)
	})
}

func TestNestedReaderDoesNotWaitBehindWriter(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, writer, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		var wg sync.WaitGroup
		wantMatch(t, c.WithLock(ctx, "x", func(context.Context, *client.Lock) error {
			wg.Go(func() { wantMatch(t, writer.WithLock(ctx, "x", doNothing), nil) })
			time.Sleep(time.Second)
			return c.WithLock(ctx, "x", doNothing, client.Shared())
		}, client.Shared()), client.ErrDeadlock)
		wg.Wait()
	})
}

func TestDetachedGoroutineQueuesForOwnLock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		var wg sync.WaitGroup
		must(t, c.WithLock(t.Context(), "x", func(ctx context.Context, l *client.Lock) error {
			for _, detached := range []context.Context{t.Context(), context.WithoutCancel(ctx)} {
				wg.Go(func() {
					wantMatch(t, c.WithLock(detached, "x", func(context.Context, *client.Lock) error {
						wantMatch(t, l.Err(), client.ErrReleased)
						return nil
					}), nil)
				})
			}
			wg.Go(func() { // nested, but in another lock
				wantMatch(t, c.WithLock(t.Context(), "other", func(ctx context.Context, _ *client.Lock) error {
					return c.WithLock(ctx, "x", func(context.Context, *client.Lock) error {
						wantMatch(t, l.Err(), client.ErrReleased)
						return nil
					}, client.Reentrant())
				}), nil)
			})
			time.Sleep(time.Second)
			wantMatch(t, errOf(c.Lock(context.WithoutCancel(ctx), "x")), client.ErrAlreadyHeld)
			return nil
		}))
		wg.Wait()
	})
}

func TestCallRejectsOptionThatItCannotHonor(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		lead := func(ctx context.Context, _ *client.Leadership) error {
			if leader, err := c.Leader(ctx, "x"); err != nil || string(leader.Value) != "v" {
				t.Errorf("got leader %+v and error %v, want the value v", leader, err)
			}
			return nil
		}
		must(t, c.Lead(ctx, "x", lead, client.Value([]byte("v"))))
		for name, err := range map[string]error{
			"slots of an election": c.Lead(ctx, "x", lead, client.Slots(2)),
			"shared election":      errOf(c.Campaign(ctx, "x", nil, client.Shared())),
			"two values":           errOf(c.Campaign(ctx, "x", []byte("a"), client.Value([]byte("b")))),
			"wait of a try":        errOf(c.TryLock(ctx, "x", client.MaxWait(time.Second))),
			"break of a lease":     errOf(c.TryLease(ctx, "x", time.Hour, client.StopOnBreak())),
			"yield without a loop": errOf(c.Campaign(ctx, "x", nil, client.YieldAfter(time.Second))),
			"filter of Get":        errOf(c.Get(ctx, "x", client.HeldBy("b"))),
		} {
			if !errors.Is(err, client.ErrInvalid) {
				t.Errorf("%s: got error %v, want ErrInvalid", name, err)
			}
		}
	})
}

func TestCloseKeepsHandleUntilUnlockOrExit(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		first, second := mustLock(t, p.Client, "first"), mustLock(t, p.Client, "second")
		must(t, p.Close(timeoutContext(t, time.Second)))
		wantCanceled(second.Context(), t)
		env.wantKept("first")
		must(t, first.Unlock(t.Context()))
		must(t, errOf(env.newClient("b").TryLock(t.Context(), "first")))
		env.wantKept("second")
		p.exit()
		env.wantFreed("second", client.OutcomeUnknown)
	})
}

func TestDisconnectBehindProxyCountsUnlessWorkIsOverdue(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		closeAndDisconnect := func(name string, closeClient func(*client.Client, context.Context) error) {
			c, p := env.newProxiedClient("a")
			mustLock(t, c, name)
			_ = closeClient(c, endedContext(t))
			time.Sleep(2 * time.Second)
			p.disconnect()
		}
		closeAndDisconnect("closed", (*client.Client).Close)
		env.wantFreed("closed", client.OutcomeUnknown)
		closeAndDisconnect("overdue", (*client.Client).Shutdown)
		env.wantKept("overdue")
	})
}

// TestManyCallersKeepTheirOrderThroughReconnect queues more requests than a connection accepts at
// once.
func TestManyCallersKeepTheirOrderThroughReconnect(t *testing.T) {
	tier.System(t)
	const callers = 9000
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		time.Sleep(10 * time.Second) // the cluster raises its version
		p := env.newProcess()
		first := mustLock(t, p.Client, "x")
		tokens := make([]uint64, callers)
		var wg sync.WaitGroup
		for i := range tokens {
			wg.Go(func() {
				wantMatch(t, p.WithLock(t.Context(), "x", func(_ context.Context, l *client.Lock) error {
					tokens[i] = l.Token()
					return nil
				}), nil)
			})
			synctest.Wait()
		}
		time.Sleep(time.Second)
		p.exit()
		time.Sleep(time.Second)
		must(t, first.Unlock(t.Context()))
		wg.Wait()
		if !slices.IsSorted(tokens) {
			t.Error("the lock was not granted in call order")
		}
	})
}
