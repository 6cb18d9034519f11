package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestBreak checks that a broken lock stays valid during the grace period and ends before the next
// grant.
func TestBreak(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ops, ctx := env.newClient("a"), env.newClient("b"), env.newClient("ops"), t.Context()
		notified := make(chan *client.BrokenError, 1)
		l := mustLock(t, a, "x", client.OnBreak(func(e *client.BrokenError) { notified <- e }))
		next := make(chan *client.Lock)
		go func() { next <- mustLock(t, b, "x") }()
		time.Sleep(time.Second)

		if err := ops.Break(ctx, "x", l.Token()+1, client.BreakOptions{}); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("Break with the wrong token: got %v, want ErrNotHeld", err)
		}
		start := time.Now()
		must(t, ops.Break(ctx, "x", l.Token(), client.BreakOptions{Reason: "stuck job", Grace: 40 * time.Second}))
		e := <-notified
		if remaining := e.Until.Sub(start); e.By != "ops" || e.Reason != "stuck job" || remaining < 35*time.Second ||
			remaining > 40*time.Second {
			t.Errorf("OnBreak got %+v with %v left, want the operator, the reason and 35s to 40s", e, remaining)
		}
		must(t, l.Err())
		if info := mustGet[client.LockInfo](t)(ops.Get(ctx, "x")); info.Holders[0].Broken == nil ||
			info.Holders[0].Broken.By != "ops" {
			t.Errorf("holder = %+v, want a pending break by ops", info.Holders[0])
		}
		<-l.Context().Done()
		cause := context.Cause(l.Context())
		if elapsed := time.Since(start); !errors.Is(cause, client.ErrBroken) ||
			!errors.Is(cause, client.ErrLockLost) || elapsed < 35*time.Second || elapsed > 41*time.Second {
			t.Errorf("lock ended after %v with cause %v, want 35s to 41s and ErrBroken", elapsed, cause)
		}
		nextLock := <-next
		if elapsed := time.Since(start); elapsed < 40*time.Second || elapsed > 42*time.Second ||
			nextLock.Previous().How != client.EndBroken {
			t.Errorf("next grant came after %v with previous hold %v, want 40s to 42s and broken", elapsed,
				nextLock.Previous().How)
		}
	})
}

// TestUnlockEndsGracePeriodEarly checks that a broken lock becomes free as soon as its holder
// unlocks it.
func TestUnlockEndsGracePeriodEarly(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustLock(t, a, "x", client.StopOnBreak())
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Hour}))
		<-l.Context().Done()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrBroken) {
			t.Errorf("Unlock: got %v, want ErrBroken", err)
		}
		start := time.Now()
		nextLock := mustLock(t, b, "x")
		if elapsed := time.Since(start); elapsed > time.Second || nextLock.Previous().How != client.EndBroken {
			t.Errorf("next grant came after %v with previous hold %v, want at most 1s and broken", elapsed,
				nextLock.Previous().How)
		}
	})
}

// TestBreakReachesHolderAfterFailover checks that a holder is notified of a break that was
// committed while it was failing over to another node.
func TestBreakReachesHolderAfterFailover(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		for i := range env.Endpoints() { // try each node, since the connected one is unknown
			notified := make(chan *client.BrokenError, 1)
			l := mustLock(t, a, "x", client.OnBreak(func(e *client.BrokenError) { notified <- e }))
			env.Net.Cut("a", env.Name(i))
			start := time.Now()
			must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Minute}))
			if e := <-notified; e.By != "b" {
				t.Errorf("OnBreak got %+v, want a break by b", e)
			}
			if elapsed := time.Since(start); elapsed > 10*time.Second || l.Err() != nil {
				t.Errorf("notified after %v with Err() = %v, want at most 10s and nil", elapsed, l.Err())
			}
			must(t, l.Unlock(ctx))
			env.Net.Heal("a", env.Name(i))
		}
	})
}

// TestBreakOfPartitionedHolder checks that a holder that cannot be notified loses its lock before
// the next grant.
func TestBreakOfPartitionedHolder(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustLock(t, a, "x")
		env.partition("a")
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Second}))
		time.Sleep(5 * time.Second)
		must(t, l.Err()) // the notification cannot arrive
		if nextLock := mustLock(t, b, "x"); l.Err() == nil ||
			nextLock.Previous().How != client.EndBroken && nextLock.Previous().How != client.EndExpired {
			t.Errorf(
				"after the next grant: old holder's Err() = %v, previous hold %v; want an error and broken or expired",
				l.Err(),
				nextLock.Previous().How,
			)
		}
		env.heal("a")
	})
}

func TestBreakNow(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustLock(t, a, "x", client.LockDelay(time.Minute))
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Now: true}))
		nextLock := mustGet[*client.Lock](t)(b.TryLock(ctx, "x"))
		if nextLock.Previous().How != client.EndBroken {
			t.Errorf("previous hold ended as %v, want broken", nextLock.Previous().How)
		}
		<-l.Context().Done()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrBroken) {
			t.Errorf("Unlock: got %v, want ErrBroken", err)
		}
	})
}

// TestBreakRetryAfterLostResponse checks that Break succeeds if its retry finds that the first
// attempt has already ended the hold.
func TestBreakRetryAfterLostResponse(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		l := mustLock(t, env.newClient("a"), "x")
		ops, p := env.newProxiedClient("ops")
		lost := false
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() != wire.TypeBreak || lost {
					return []wire.Message{m}, nil
				}
				lost = true
				return []wire.Message{m}, []wire.Message{&wire.Failure{ID: requestID(m), Code: wire.Interrupted}}
			}
		})
		must(t, ops.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
		if err := ops.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}); !lost ||
			!errors.Is(err, client.ErrNotHeld) {
			t.Errorf("second Break: got %v, want ErrNotHeld", err)
		}
	})
}

// TestHandOver hands a lock to the last of three waiters once that waiter has prepared.
func TestHandOver(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, ctx := env.newClient("a"), t.Context()
		l := mustLock(t, a, "x")
		prepared := make(chan time.Time, 1)
		next := make(chan *client.Lock, 3)
		for _, host := range []string{"b", "c", "d"} {
			c := env.newClient(host)
			go func() {
				next <- mustLock(t, c, "x", client.Prepare(func(context.Context) {
					time.Sleep(3 * time.Second)
					prepared <- time.Now()
				}))
			}()
			time.Sleep(time.Second)
		}
		info := mustGet[client.LockInfo](t)(a.Get(ctx, "x"))
		if err := l.Nominate(ctx, client.Waiter{}); err != nil {
			t.Error(err)
		}
		// Wait until the head of the queue has prepared. HandOver then nominates another waiter.
		<-prepared
		must(t, l.HandOver(ctx, info.Waiters[2], time.Minute))
		if ready := <-prepared; time.Since(ready) > time.Second {
			t.Errorf("HandOver returned %v after the successor was ready, want at most 1s", time.Since(ready))
		}
		nextLock := <-next
		if holder := mustGet[client.LockInfo](t)(a.Get(ctx, "x")).Holders[0]; holder.Identity != "d" ||
			nextLock.Previous().How != client.EndHandedOver {
			t.Errorf("holder = %s with previous hold %v, want d and a handover", holder.Identity,
				nextLock.Previous().How)
		}
		must(t, nextLock.Unlock(ctx))
		must(t, (<-next).Unlock(ctx))
		last := <-next
		if err := last.HandOver(ctx, client.Waiter{}, time.Second); !errors.Is(err, client.ErrNotHeld) ||
			last.Err() != nil {
			t.Errorf("HandOver without waiters = %v, Err() = %v, want ErrNotHeld and nil", err, last.Err())
		}
	})
}

// TestPrepareOnce checks that Prepare runs once if the nomination arrives on both of the session's
// connections.
func TestPrepareOnce(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		l := mustLock(t, env.newClient("a"), "x")
		c, p := env.newProxiedClient("b")
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				if m.Type() == wire.TypeNominated {
					return []wire.Message{m, m}
				}
				return []wire.Message{m}
			}
		})
		prepared := make(chan struct{}, 9)
		next := make(chan *client.Lock)
		go func() {
			next <- mustLock(t, c, "x", client.Prepare(func(context.Context) { prepared <- struct{}{} }))
		}()
		time.Sleep(time.Second)
		must(t, l.HandOver(t.Context(), client.Waiter{}, time.Minute))
		must(t, (<-next).Err())
		if synctest.Wait(); len(prepared) != 1 {
			t.Errorf("Prepare ran %d times, want 1", len(prepared))
		}
	})
}

// TestDeadlock makes two clients wait for each other. One request must be rejected and the other
// granted. A request that is not nested must not be treated as a deadlock.
func TestDeadlock(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		la, lb := mustLock(t, a, "a"), mustLock(t, b, "b")
		nestedErr := make(chan error, 1)
		go func() {
			l, err := a.Lock(la.Context(), "b")
			if err == nil {
				err = l.Unlock(ctx)
			}
			nestedErr <- err
		}()
		time.Sleep(time.Second)
		_, err := b.Lock(lb.Context(), "a")
		d, ok := errors.AsType[*client.DeadlockError](err)
		if !ok || !errors.Is(err, client.ErrDeadlock) || len(d.Cycle) != 2 || d.Cycle[0].Name != "a" ||
			d.Cycle[1].Name != "b" ||
			d.Cycle[1].Identity != "a" {
			t.Errorf("Lock = %v (%+v), want a DeadlockError with the cycle a, b", err, d)
		}
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Error("error does not match ErrNotAcquired")
		}
		unnestedErr := make(chan error, 1)
		go func() { // not nested under lb
			l, err := b.Lock(ctx, "a")
			if err == nil {
				err = l.Unlock(ctx)
			}
			unnestedErr <- err
		}()
		time.Sleep(time.Second)
		must(t, lb.Unlock(ctx))
		must(t, <-nestedErr)
		must(t, la.Unlock(ctx))
		must(t, <-unnestedErr)
	})
}

// TestUnknownParentTokenIsIgnored passes a parent token that this cluster never issued. Such a
// token must not cause a deadlock error.
func TestUnknownParentTokenIsIgnored(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		must(t, mustLock(t, c, "x", client.Parent(1<<52)).Err())
		_, err := c.Lock(t.Context(), "x", client.Parent(1<<52), client.MaxWait(time.Second))
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Error(err)
		}
	})
}

// TestSlotNumbers checks that each grant gets the lowest free slots, including after the semaphore
// has grown.
func TestSlotNumbers(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, ctx := env.newClient("a"), t.Context()
		var held []*client.Lock
		acquire := func(opts ...client.Option) int {
			t.Helper()
			l := mustGet[*client.Lock](t)(a.TryLock(ctx, "s", append([]client.Option{client.Slots(3)}, opts...)...))
			held = append(held, l)
			return l.Slot()
		}
		numbers := []int{acquire(), acquire(), acquire()}
		must(t, held[1].Unlock(ctx))
		must(t, a.SetSlots(ctx, "s", 5))
		numbers = append(numbers, acquire(), acquire(client.SlotCount(2)))
		if want := []int{0, 1, 2, 1, 3}; !slices.Equal(numbers, want) {
			t.Errorf("got slots %v, want %v", numbers, want)
		}
		info := mustGet[client.LockInfo](t)(a.Get(ctx, "s"))
		if last := info.Holders[len(info.Holders)-1]; !slices.Equal(last.Slots, []int{3, 4}) || info.Slots != 5 ||
			!info.Fixed {
			t.Errorf("last holder = %+v in %+v, want slots 3 and 4 and an overridden limit of 5", last, info)
		}
	})
}

// TestElectionByPriority checks that a leader yields to a candidate with a higher priority, but
// only after the default minimum time.
func TestElectionByPriority(t *testing.T) {
	tier.Full(t)
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		ctx, stop := context.WithCancel(t.Context())
		type election struct {
			candidate string
			at        time.Time
		}
		elected := make(chan election, 10)
		done := make(chan error, 2)
		run := func(name string, priority int) {
			lead := func(ctx context.Context, _ *client.Leadership) error {
				elected <- election{name, time.Now()}
				<-ctx.Done()
				return nil
			}
			done <- env.newClient(name).RunElection(ctx, "e", client.Callbacks{Lead: lead}, client.Priority(priority))
		}
		go run("low", 1)
		first := <-elected
		go run("high", 7)
		second := <-elected
		if elapsed := second.at.Sub(first.at); second.candidate != "high" || elapsed < 30*time.Second ||
			elapsed > 45*time.Second {
			t.Errorf("%s was elected after %v, want high after 30s to 45s", second.candidate, elapsed)
		}
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if len(elected) > 0 {
			t.Errorf("%s was elected again, want no further elections", (<-elected).candidate)
		}
		stop()
		for range 2 {
			if err := <-done; !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	})
}
