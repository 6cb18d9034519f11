package client_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func logTo(w io.Writer) func(*client.Config) {
	return func(c *client.Config) { c.Logger = slog.New(slog.NewTextHandler(w, nil)) }
}

func TestTryForOwnLockIsBusyWithoutItsContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, outside := env.newClient("a"), t.Context()
		must(t, c.WithLock(outside, "x", func(ctx context.Context, _ *client.Lock) error {
			wantClass(t, errOf(c.TryLock(outside, "x")), client.ErrNotAcquired)
			wantClass(t, errOf(c.TryLease(outside, "x", time.Hour)), client.ErrNotAcquired)
			wantClass(t, c.WithLock(outside, "x", doNothing, client.MaxWait(0)), client.ErrNotAcquired)
			wantMatch(t, errOf(c.TryLock(ctx, "x")), client.ErrAlreadyHeld)
			return nil
		}))
		must(t, c.WithLock(outside, "pool", func(ctx context.Context, _ *client.Lock) error {
			wantClass(t, errOf(c.TryLock(outside, "pool", client.Slots(1))), client.ErrNotAcquired)
			wantClass(t, errOf(c.TryLock(ctx, "pool", client.Slots(1))), client.ErrNotAcquired)
			return nil
		}, client.Slots(1)))
	})
}

func TestLockContextOutlastsDeadlineOfBlock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		must(t, c.WithLock(timeoutContext(t, time.Second), "x", func(ctx context.Context, l *client.Lock) error {
			time.Sleep(2 * time.Second)
			wantMatch(t, ctx.Err(), context.DeadlineExceeded)
			return c.WithLock(l.Context(), "cleanup", doNothing)
		}))
	})
}

func TestDetachedContextWithOwnTimeoutQueues(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		var log strings.Builder
		c := env.newClient("a", logTo(&log))
		var wg sync.WaitGroup
		request := func(parent context.Context, want error) {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(parent, time.Minute)
				defer cancel()
				wantMatch(t, c.WithLock(ctx, "x", doNothing), want)
			})
		}
		must(t, c.WithLock(t.Context(), "x", func(ctx context.Context, _ *client.Lock) error {
			handle := mustGet[*client.Lock](t)(c.Lock(ctx, "handle"))
			request(ctx, client.ErrAlreadyHeld)
			request(handle.Context(), client.ErrAlreadyHeld)
			request(context.WithoutCancel(ctx), nil)
			request(context.WithoutCancel(handle.Context()), nil)
			time.Sleep(30 * time.Second)
			return handle.Unlock(ctx)
		}))
		wg.Wait()
		must(t, c.Close(t.Context()))
		if strings.Count(log.String(), "waiting for the lock that its context") != 1 {
			t.Errorf("got log %q, want one warning about the wait", &log)
		}
	})
}

func TestLossOutranksClassOfFunctionError(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, other := env.newClient("a"), env.newClient("b")
		mustLock(t, other, "busy")
		err := c.WithLock(t.Context(), "x", func(ctx context.Context, l *client.Lock) error {
			busy := errOf(c.TryLock(ctx, "busy"))
			must(t, other.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
			<-ctx.Done()
			return errors.Join(busy, io.EOF)
		})
		wantClass(t, err, client.ErrLockLost)
		wantMatch(t, err, client.ErrBroken)
		wantMatch(t, err, io.EOF)
	})
}

// TestCancellationEndsWaitForReleases cancels the caller before and during the releases.
func TestCancellationEndsWaitForReleases(t *testing.T) {
	for _, workTime := range []time.Duration{time.Second, 0} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, p := env.newProxiedClient("a")
			p.withMutex(func() {
				p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
					if m.Type() == wire.TypeRelease {
						failure := &wire.Failure{ID: requestID(m), Code: wire.Overloaded, NoEffect: true}
						return nil, []wire.Message{failure}
					}
					return []wire.Message{m}, nil
				}
			})
			caller, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			margin := timeoutContext(t, 1150*time.Millisecond)
			must(t, c.WithLock(caller, "outer", func(ctx context.Context, _ *client.Lock) error {
				return c.WithLock(ctx, "inner", func(context.Context, *client.Lock) error {
					<-timeoutContext(t, workTime).Done()
					return nil
				})
			}))
			wantMatch(t, margin.Err(), nil)

			time.AfterFunc(time.Second, func() { p.withMutex(func() { p.onRequest = nil }) })
			must(t, c.Shutdown(t.Context()))
			env.wantFreed("inner", client.OutcomeSucceeded)
			env.wantFreed("outer", client.OutcomeSucceeded)
		})
	}
}

func TestCloseWarnsOfOpenHandles(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		var log strings.Builder
		c := env.newClient("a", logTo(&log))
		mustLock(t, c, "first")
		mustLock(t, c, "second")
		must(t, c.Close(t.Context()))
		must(t, c.Close(t.Context()))
		synctest.Wait()
		if got := log.String(); strings.Count(got, "still held") != 1 || !strings.Contains(got, "[first second]") {
			t.Errorf("got log %q, want one warning that names the locks", got)
		}
	})
}

// A borrowedContext has the values of a hold and the cancellation of another context, like that of
// a job in package cron.
type borrowedContext struct {
	context.Context
	hold context.Context
}

func (c borrowedContext) Value(key any) any { return c.hold.Value(key) }

func TestContextWithBorrowedHoldIsNotDetached(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		lease := mustGet[*client.Lease](t)(c.TryLease(t.Context(), "x", time.Hour))
		ctx := borrowedContext{timeoutContext(t, time.Minute), context.WithoutCancel(lease.Context())}
		wantMatch(t, errOf(c.Lock(ctx, "x")), client.ErrAlreadyHeld)
	})
}
