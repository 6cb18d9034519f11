//go:build unix

package client_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// withoutMinHold returns a client whose nodes reject a minimum hold time, as older nodes do.
func (w *world) withoutMinHold(host string, with ...func(*client.Config)) *client.Client {
	c, p := w.proxied(host, with...)
	p.rejectMinHold()
	return c
}

func (p *proxy) rejectMinHold() {
	p.set(func() {
		p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
			if a, ok := m.(*wire.Acquire); ok && a.MinHold != 0 {
				return nil, []wire.Message{&wire.Failure{ID: a.ID, Code: wire.Unsupported, Known: true}}
			}
			return []wire.Message{m}, nil
		}
	})
}

// withAndWithoutMinHold runs f for both implementations of AtLeast.
func withAndWithoutMinHold(t *testing.T, nodes int, f func(t *testing.T, w *world, c *client.Client)) {
	t.Helper()
	shortTTL := func(c *client.Config) { c.TTL = 6 * time.Second }
	t.Run("session", func(t *testing.T) {
		bubble(t, nodes, func(t *testing.T, w *world) { f(t, w, w.client("a", shortTTL)) })
	})
	t.Run("lease", func(t *testing.T) {
		bubble(t, nodes, func(t *testing.T, w *world) { f(t, w, w.withoutMinHold("a", shortTTL)) })
	})
}

func TestAtLeastKeepsTheNamesTaken(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		b, ctx := w.client("b"), t.Context()
		for _, test := range []struct{ atLeast, work time.Duration }{
			{20 * time.Second, time.Second},
			{20 * time.Second, 18 * time.Second},
			{2 * time.Second, 0},
			{2 * time.Second, 20 * time.Second},
		} {
			l := got[*client.Lock](t)(c.LockAll(ctx, []string{"x", "y"}, client.AtLeast(test.atLeast)))
			time.Sleep(test.work)
			must(t, l.SetValue(ctx, []byte("v")))
			must(t, l.Unlock(ctx))
			if left := test.atLeast - test.work; left > 0 {
				time.Sleep(left - 500*time.Millisecond)
				if _, err := b.TryLock(ctx, "y"); !errors.Is(err, client.ErrNotAcquired) {
					t.Fatalf("%v: before the minimum has passed: %v", test, err)
				}
				time.Sleep(2 * time.Second)
			}
			must(t, got[*client.Lock](t)(b.TryLock(ctx, "y")).Unlock(ctx))
		}
	})
}

func TestAtLeastWithSlotsAndBreak(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		b, ctx := w.client("b"), t.Context()
		mustLock(t, b, "pool", client.Slots(2))
		notified := make(chan *client.BrokenError, 1)
		l := got[*client.PeriodLock](t)(c.LockAtLeast(ctx, "pool", time.Hour, client.Slots(2),
			client.OnBreak(func(e *client.BrokenError) { notified <- e })))
		if l.Slot() != 1 {
			t.Errorf("slot %d, want 1", l.Slot())
		}
		must(t, b.Break(ctx, "pool", l.Token(), client.BreakOptions{By: "operator", Grace: time.Minute}))
		if e := <-notified; e.By != "operator" || l.Err() != nil {
			t.Errorf("notified of %v, Err = %v", e, l.Err())
		}
		if err := l.Unlock(ctx); err != nil {
			t.Errorf("Unlock within the grace period: %v", err)
		}
		must(t, errOf(b.TryLock(ctx, "pool", client.Slots(2))))
	})
}

func TestUnlockOfALostPeriodLock(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		l := got[*client.PeriodLock](t)(c.LockAtLeast(t.Context(), "x", time.Second))
		must(t, w.client("b").Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
		<-l.Context().Done()
		if err := l.Unlock(t.Context()); !errors.Is(err, client.ErrLockLost) || !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("Unlock returned %v, want ErrLockLost and ErrNotHeld", err)
		}
	})
}

// TestAtLeastRecoversAGrantOfALostSession loses the session before the grant arrives. The minimum
// must not keep the name taken, because no caller has started its work.
func TestAtLeastRecoversAGrantOfALostSession(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		holder := mustLock(t, w.client("b"), "x")
		acquired := make(chan error)
		go func() { acquired <- errOf(c.LockAtLeast(t.Context(), "x", time.Hour, client.MaxWait(time.Minute))) }()
		time.Sleep(time.Second)
		w.cut("a")
		must(t, holder.Unlock(t.Context()))
		time.Sleep(client.DefaultTTL)
		w.heal("a")
		must(t, <-acquired)
	})
}

func TestTryLockAtLeastRecoversAGrantOfALostSession(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		mustLock(t, c, "other")
		p.drop(wire.TypeReply)
		acquired := make(chan error)
		go func() { acquired <- errOf(c.TryLockAtLeast(t.Context(), "x", time.Hour)) }()
		time.Sleep(time.Second)
		w.cut("a")
		time.Sleep(2 * client.DefaultTTL)
		p.set(func() { p.down = nil })
		w.heal("a")
		must(t, <-acquired)
	})
}

func TestLostWaitKeepsAnEarlierMinimumOfItsSession(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		must(t, mustLock(t, c, "x", client.AtLeast(time.Hour)).Unlock(t.Context()))
		acquired := make(chan error)
		go func() { acquired <- errOf(c.LockAtLeast(t.Context(), "x", time.Hour, client.MaxWait(time.Minute))) }()
		time.Sleep(time.Second)
		w.cut("a")
		time.Sleep(client.DefaultTTL)
		w.heal("a")
		if err := <-acquired; !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("within the minimum of the earlier hold: %v", err)
		}
	})
}

func TestAtLeastSurvivesOneHungNode(t *testing.T) {
	for hung := range 3 {
		withAndWithoutMinHold(t, 3, func(t *testing.T, w *world, c *client.Client) {
			l := mustLock(t, c, "x", client.AtLeast(time.Second))
			time.Sleep(5 * time.Second)
			for _, other := range []string{"a", w.Name((hung + 1) % 3), w.Name((hung + 2) % 3)} {
				w.Net.Cut(other, w.Name(hung))
			}
			time.Sleep(15 * time.Second)
			if err := l.Err(); err != nil {
				t.Errorf("node %d hangs: %v", hung, err)
			}
		})
	}
}

func TestLeasedLockDetectsABreakWithoutNotification(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		p.rejectMinHold()
		p.drop(wire.TypeRevoked)
		l := mustLock(t, c, "x", client.AtLeast(time.Hour))
		if err := l.Nominate(t.Context(), client.Waiter{}); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("Nominate: %v", err)
		}
		if _, err := c.Lock(l.Context(), "x"); !errors.Is(err, client.ErrAlreadyHeld) {
			t.Errorf("nested request: %v", err)
		}
		if _, err := c.LockAtLeast(l.Context(), "x", time.Hour, client.Reentrant()); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("re-entry: %v", err)
		}
		must(t, w.client("b").Break(t.Context(), "x", l.Token(), client.BreakOptions{Now: true}))
		time.Sleep(client.DefaultTTL / 2)
		if !errors.Is(l.Err(), client.ErrLockLost) {
			t.Errorf("connected holder: %v", l.Err())
		}

		l = mustLock(t, c, "y", client.AtLeast(time.Hour))
		w.cut("a")
		time.Sleep(client.DefaultTTL)
		if !errors.Is(l.Err(), client.ErrLockLost) {
			t.Errorf("disconnected holder: %v", l.Err())
		}
		w.heal("a")
	})
}

func TestAtLeastIsAnOrdinaryHold(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		l := mustLock(t, a, "x", client.AtLeast(2*time.Second), client.LockDelay(time.Minute))
		must(t, l.Unlock(ctx))
		next := mustLock(t, b, "x", client.AtLeast(time.Hour), client.MaxWait(10*time.Second))
		if next.Previous().How != client.HowReleased {
			t.Errorf("a clean run is recorded as %v", next.Previous().How)
		}

		successor := make(chan error)
		go func() { successor <- errOf(a.Lock(ctx, "x", client.MaxWait(time.Minute))) }()
		time.Sleep(time.Second)
		must(t, next.HandOver(ctx, client.Waiter{}, time.Second))
		must(t, <-successor)

		if _, err := a.TryLease(ctx, "y", time.Minute, client.AtLeast(time.Minute)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("AtLeast with a lease: %v", err)
		}
	})
}

// TestAtLeastValidityExcludesTheResponseDelay delays the grant. A break can happen during the delay,
// so the validity must not start when the response arrives. Renewals must then cope with the delay.
func TestAtLeastValidityExcludesTheResponseDelay(t *testing.T) {
	withAndWithoutMinHold(t, 1, func(t *testing.T, w *world, c *client.Client) {
		const delay, ttl = 400 * time.Millisecond, 6 * time.Second
		mustLock(t, c, "other")
		w.Net.Delay("a", w.Name(0), delay)
		l := mustLock(t, c, "x", client.AtLeast(time.Hour))
		if left, limit := time.Until(l.ValidUntil()), ttl-2*delay; left > limit {
			t.Errorf("the lock is valid for %v, want at most %v", left, limit)
		}
		time.Sleep(2 * ttl)
		must(t, l.Unlock(t.Context()))
	})
}

// lateLeases is like withoutMinHold, but the first request for a lease succeeds only on a retry
// after more than one TTL.
func (w *world) lateLeases(host string) (*client.Client, *proxy) {
	c, p := w.proxied(host)
	p.rejectMinHold()
	p.set(func() {
		next, overloaded := p.up, true
		p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
			if a, ok := m.(*wire.Acquire); ok && a.LeaseTTL != 0 && overloaded {
				overloaded = false
				busy := &wire.Failure{ID: a.ID, Code: wire.Overloaded, Known: true, Wait: client.DefaultTTL}
				return nil, []wire.Message{busy}
			}
			return next(m)
		}
	})
	return c, p
}

// TestAtLeastIsValidAfterALateGrant checks that the caller receives a usable lock. An expired one
// would keep the name taken for the minimum although no caller could do the work.
func TestAtLeastIsValidAfterALateGrant(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, _ := w.lateLeases("a")
		l := mustLock(t, c, "x", client.AtLeast(time.Hour))
		must(t, l.Err())
		if left := time.Until(l.ValidUntil()); left > client.DefaultTTL {
			t.Errorf("the lock is valid for %v, want at most the TTL", left)
		}
		time.Sleep(2 * client.DefaultTTL)
		must(t, l.Unlock(t.Context()))
	})
}

// dropRenewals discards all lease renewals. The returned channel is closed at the first one.
func (p *proxy) dropRenewals() <-chan struct{} {
	dropped := make(chan struct{})
	report := sync.OnceFunc(func() { close(dropped) })
	p.set(func() {
		next := p.up
		p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
			if m.Type() == wire.TypeRenewLease {
				report()
				return nil, nil
			}
			return next(m)
		}
	})
	return dropped
}

func TestAtLeastReleasesALateGrantThatItCannotConfirm(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.lateLeases("a")
		p.dropRenewals()
		ctx, cancel := context.WithTimeout(t.Context(), 2*client.DefaultTTL)
		defer cancel()
		if _, err := c.LockAtLeast(ctx, "x", time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("LockAtLeast returned %v, want DeadlineExceeded", err)
		}
		mustLock(t, w.client("b"), "x", client.MaxWait(time.Minute))
	})
}

func TestCloseReleasesAnUnconfirmedLease(t *testing.T) {
	for _, atLeast := range []bool{true, false} {
		bubble(t, 1, func(t *testing.T, w *world) {
			c, p := w.lateLeases("a")
			other := w.client("b")
			renewing := p.dropRenewals()
			result := make(chan error, 1)
			if atLeast {
				go func() {
					_, err := c.LockAtLeast(t.Context(), "x", time.Hour)
					result <- err
				}()
			} else { // a lease is renewed after a wait
				l := mustLock(t, other, "x")
				go func() {
					_, err := c.AcquireLease(t.Context(), "x", time.Hour)
					result <- err
				}()
				time.Sleep(2 * client.DefaultTTL)
				must(t, l.Unlock(t.Context()))
			}
			<-renewing
			must(t, c.Close(t.Context()))
			if err := <-result; !errors.Is(err, client.ErrClosed) {
				t.Errorf("atLeast=%v: got %v, want ErrClosed", atLeast, err)
			}
			if _, err := other.TryLock(t.Context(), "x"); err != nil {
				t.Errorf("atLeast=%v: TryLock after Close: %v", atLeast, err)
			}
		})
	}
}

// TestSlowDialDoesNotDelayRenewalRetries simulates a slow DNS lookup on a fast network. The retry
// of a lost renewal must still arrive within the validity.
func TestSlowDialDoesNotDelayRenewalRetries(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		const ttl = 6 * time.Second
		var cached atomic.Bool
		c, p := w.proxied("a", func(c *client.Config) {
			dial := c.Dial
			c.TTL = ttl
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if !cached.Swap(true) {
					time.Sleep(2500 * time.Millisecond)
				}
				return dial(ctx, address)
			}
		})
		got[client.Status](t)(c.Status(t.Context(), "")) // opens the connection that renewals use
		p.rejectMinHold()
		l := mustLock(t, c, "x", client.AtLeast(time.Hour))
		dropped := false
		p.set(func() {
			p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeRenewLease && !dropped {
					dropped = true
					return nil, nil
				}
				return []wire.Message{m}, nil
			}
		})
		time.Sleep(2 * ttl)
		must(t, l.Err())
	})
}
