//go:build unix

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
)

// TestBreak takes a lock from a holder that goes on to believe in it for its grace, and not for longer than until somebody else has it.
func TestBreak(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ops, ctx := w.client("a"), w.client("b"), w.client("ops"), t.Context()
		told := make(chan *client.BrokenError, 1)
		l := mustLock(t, a, "x", client.OnBreak(func(e *client.BrokenError) { told <- e }))
		next := make(chan *client.Lock)
		go func() { next <- mustLock(t, b, "x") }()
		time.Sleep(time.Second)

		if err := ops.Break(ctx, "x", l.Token()+1, client.BreakOptions{}); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("another token: %v", err)
		}
		began := time.Now()
		must(t, ops.Break(ctx, "x", l.Token(), client.BreakOptions{Reason: "it hangs", Grace: 40 * time.Second}))
		e := <-told
		if left := e.Until.Sub(began); e.By != "ops" || e.Reason != "it hangs" || left < 35*time.Second || left > 40*time.Second {
			t.Errorf("%+v, %v after", e, left)
		}
		must(t, l.Err())
		if info := got[client.LockInfo](t)(ops.Get(ctx, "x")); info.Holders[0].Broken == nil || info.Holders[0].Broken.By != "ops" {
			t.Errorf("holder %+v", info.Holders[0])
		}
		<-l.Context().Done()
		cause := context.Cause(l.Context())
		if ended := time.Since(began); !errors.Is(cause, client.ErrBroken) || !errors.Is(cause, client.ErrLockLost) || ended < 35*time.Second || ended > 41*time.Second {
			t.Errorf("it ended after %v, by %v", ended, cause)
		}
		n := <-next
		if took := time.Since(began); took < 40*time.Second || took > 42*time.Second || n.Previous().How != client.HowBroken {
			t.Errorf("the next one has it after %v, and hears that the hold before was %v", took, n.Previous().How)
		}
	})
}

// TestBrokenHoldIsFreeWhenItsHolderLeaves long before the grace is over, also over another node than the one that told of the break.
func TestBrokenHoldIsFreeWhenItsHolderLeaves(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		l := mustLock(t, a, "x", client.StopOnBreak())
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Hour}))
		<-l.Context().Done()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrBroken) {
			t.Errorf("unlock: %v", err)
		}
		began := time.Now()
		n := mustLock(t, b, "x")
		if took := time.Since(began); took > time.Second || n.Previous().How != client.HowBroken {
			t.Errorf("the next one has it after %v; the hold before was %v", took, n.Previous().How)
		}
	})
}

// TestBreakReachesWhoHasMoved to another node since it was decided, and before the grace is over.
func TestBreakReachesWhoHasMoved(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		for i := range w.Endpoints() { // one of them is the node that it is connected to
			told := make(chan *client.BrokenError, 1)
			l := mustLock(t, a, "x", client.OnBreak(func(e *client.BrokenError) { told <- e }))
			w.Net.Cut("a", w.Name(i))
			began := time.Now()
			must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Minute}))
			if e := <-told; e.By != "b" {
				t.Errorf("told of %+v", e)
			}
			if took := time.Since(began); took > 10*time.Second || l.Err() != nil {
				t.Errorf("it is told after %v, and its hold is %v", took, l.Err())
			}
			must(t, l.Unlock(ctx))
			w.Net.Heal("a", w.Name(i))
		}
	})
}

// TestBreakOfWhoIsCutOff: a holder that hears of nothing stops by itself before anybody else gets the lock.
func TestBreakOfWhoIsCutOff(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		l := mustLock(t, a, "x")
		w.cut("a")
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Grace: time.Second}))
		time.Sleep(5 * time.Second)
		must(t, l.Err()) // nobody could tell it
		if n := mustLock(t, b, "x"); l.Err() == nil || n.Previous().How != client.HowBroken && n.Previous().How != client.HowExpired {
			t.Errorf("two hold it: %v; the hold before was %v", l.Err(), n.Previous().How)
		}
		w.heal("a")
	})
}

func TestBreakNow(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		l := mustLock(t, a, "x", client.LockDelay(time.Minute))
		must(t, b.Break(ctx, "x", l.Token(), client.BreakOptions{Now: true}))
		n := got[*client.Lock](t)(b.TryLock(ctx, "x"))
		if n.Previous().How != client.HowBroken {
			t.Errorf("the hold before was %v", n.Previous().How)
		}
		<-l.Context().Done()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrBroken) {
			t.Errorf("unlock: %v", err)
		}
	})
}

// TestBreakWhoseAnswerIsLost is asked for again, and finds the hold gone: that it did itself.
func TestBreakWhoseAnswerIsLost(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		l := mustLock(t, w.client("a"), "x")
		ops, p := w.proxied("ops")
		lost := false
		p.set(func() {
			p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() != wire.TypeBreak || lost {
					return []wire.Message{m}, nil
				}
				lost = true
				return []wire.Message{m}, []wire.Message{&wire.Failure{ID: idOf(m), Code: wire.Interrupted}}
			}
		})
		must(t, ops.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
		if err := ops.Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}); !lost || !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("the next one: %v", err)
		}
	})
}

// TestHandOver passes a lock to the last of three who wait, when that has prepared.
func TestHandOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, ctx := w.client("a"), t.Context()
		l := mustLock(t, a, "x")
		prepared := make(chan time.Time, 1)
		next := make(chan *client.Lock, 3)
		for _, host := range []string{"b", "c", "d"} {
			c := w.client(host)
			go func() {
				next <- mustLock(t, c, "x", client.Prepare(func(context.Context) {
					time.Sleep(3 * time.Second)
					prepared <- time.Now()
				}))
			}()
			time.Sleep(time.Second)
		}
		info := got[client.LockInfo](t)(a.Get(ctx, "x"))
		if err := l.Nominate(ctx, client.Waiter{}); err != nil {
			t.Error(err)
		}
		<-prepared // the first one in the queue, to which the lock does not go after all
		must(t, l.HandOver(ctx, info.Waiters[2], time.Minute))
		if ready := <-prepared; time.Since(ready) > time.Second {
			t.Errorf("it was ready %v ago", time.Since(ready))
		}
		n := <-next
		if holder := got[client.LockInfo](t)(a.Get(ctx, "x")).Holders[0]; holder.Identity != "d" || n.Previous().How != client.HowHandedOn {
			t.Errorf("%s has it; the hold before was %v", holder.Identity, n.Previous().How)
		}
		must(t, n.Unlock(ctx))
		must(t, (<-next).Unlock(ctx))
		last := <-next
		if err := last.HandOver(ctx, client.Waiter{}, time.Second); !errors.Is(err, client.ErrNotHeld) || last.Err() != nil {
			t.Errorf("nobody waits: %v, and the hold %v", err, last.Err())
		}
	})
}

// TestPrepareOnce: a nomination is told over each connection of the session, and prepared for once.
func TestPrepareOnce(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		l := mustLock(t, w.client("a"), "x")
		c, p := w.proxied("b")
		p.set(func() {
			p.down = func(m wire.Message) []wire.Message {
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
			t.Errorf("it was prepared for %d times", len(prepared))
		}
	})
}

// TestDeadlock has two programs wait for each other: one is refused, and the other goes on. Goroutines that merely contend are not.
func TestDeadlock(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		must(t, a.SetSlots(ctx, "s", 1)) // a new cluster sees no deadlocks yet, and answers this when it does
		la, lb := mustLock(t, a, "a"), mustLock(t, b, "b")
		waits := make(chan error, 1)
		go func() {
			l, err := a.Lock(la.Context(), "b")
			if err == nil {
				err = l.Unlock(ctx)
			}
			waits <- err
		}()
		time.Sleep(time.Second)
		_, err := b.Lock(lb.Context(), "a")
		d, ok := errors.AsType[*client.DeadlockError](err)
		if !ok || !errors.Is(err, client.ErrDeadlock) || len(d.Cycle) != 2 || d.Cycle[0].Name != "a" || d.Cycle[1].Name != "b" || d.Cycle[1].Identity != "a" {
			t.Errorf("%v: %+v", err, d)
		}
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Error("programs that were written for the first release, and give up after a MaxWait, do not know what this is")
		}
		other := make(chan error, 1)
		go func() { // not under the lock b
			l, err := b.Lock(ctx, "a")
			if err == nil {
				err = l.Unlock(ctx)
			}
			other <- err
		}()
		time.Sleep(time.Second)
		must(t, lb.Unlock(ctx))
		must(t, <-waits)
		must(t, la.Unlock(ctx))
		must(t, <-other)
	})
}

// TestUnderALockOfAnotherCluster: a program may use two clusters, and a command may run under a lock of one and ask the other. There can be no deadlock
// with a hold that a cluster does not know.
func TestUnderALockOfAnotherCluster(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		must(t, w.client("first").SetSlots(t.Context(), "t", 1)) // the cluster answers when it has the version that steering needs
		c := w.client("a")
		must(t, mustLock(t, c, "x", client.Under(1<<52)).Err())
		_, err := c.Lock(t.Context(), "x", client.Under(1<<52), client.MaxWait(time.Second))
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Error(err)
		}
	})
}

// TestSlotNumbers gives workers the lowest numbers that are free, also when there are more slots than before.
func TestSlotNumbers(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, ctx := w.client("a"), t.Context()
		must(t, a.SetSlots(ctx, "t", 1)) // a new cluster numbers none, and answers this when it does
		var held []*client.Lock
		take := func(opts ...client.Option) int {
			t.Helper()
			l := got[*client.Lock](t)(a.TryLock(ctx, "s", append([]client.Option{client.Slots(3)}, opts...)...))
			held = append(held, l)
			return l.Slot()
		}
		numbers := []int{take(), take(), take()}
		must(t, held[1].Unlock(ctx))
		must(t, a.SetSlots(ctx, "s", 5))
		numbers = append(numbers, take(), take(client.SlotCount(2)))
		if want := []int{0, 1, 2, 1, 3}; !slices.Equal(numbers, want) {
			t.Errorf("slots %v, want %v", numbers, want)
		}
		info := got[client.LockInfo](t)(a.Get(ctx, "s"))
		if last := info.Holders[len(info.Holders)-1]; !slices.Equal(last.Slots, []int{3, 4}) || info.Slots != 5 || !info.Fixed {
			t.Errorf("%+v of %+v", last, info)
		}
	})
}

// TestSeveralSlotsOfAnEarlierRelease: a node that does not know the number of slots grants one. Nobody takes that for several.
func TestSeveralSlotsOfAnEarlierRelease(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		p.set(func() {
			p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
				if a, ok := m.(*wire.Acquire); ok {
					a.Count = 0
				}
				return []wire.Message{m}, nil
			}
			p.down = func(m wire.Message) []wire.Message {
				if r, ok := m.(*wire.Reply); ok {
					r.Outcome.Slot = 0
				}
				return []wire.Message{m}
			}
		})
		if _, err := c.TryLock(t.Context(), "s", client.Slots(3), client.SlotCount(2)); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("lock: %v", err)
		}
		if _, err := c.TryLease(t.Context(), "s", time.Minute, client.Slots(3), client.SlotCount(2)); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("lease: %v", err)
		}
		time.Sleep(time.Second)
		if info, err := c.Get(t.Context(), "s"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("%+v, %v", info, err)
		}
	})
}

// TestElectionByPriority has the candidate with the higher priority lead, but not before the one that leads has done so for a while.
func TestElectionByPriority(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		ctx, stop := context.WithCancel(t.Context())
		type term struct {
			who string
			at  time.Time
		}
		leads := make(chan term, 10)
		ended := make(chan error, 2)
		run := func(name string, priority int) {
			ended <- w.client(name).RunElection(ctx, "e", client.Callbacks{Lead: func(ctx context.Context, _ *client.Leadership) error {
				leads <- term{name, time.Now()}
				<-ctx.Done()
				return nil
			}}, client.Priority(priority))
		}
		go run("low", 1)
		first := <-leads
		go run("high", 7)
		second := <-leads
		if took := second.at.Sub(first.at); second.who != "high" || took < 30*time.Second || took > 45*time.Second {
			t.Errorf("%s leads after %v", second.who, took)
		}
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if len(leads) > 0 {
			t.Errorf("%s leads once more", (<-leads).who)
		}
		stop()
		for range 2 {
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	})
}
