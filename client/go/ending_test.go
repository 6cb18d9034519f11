//go:build unix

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

// hold is the part that locks and leases have in common.
type hold interface {
	Context() context.Context
	ValidUntil() time.Time
}

// checkEnded waits for the end of the hold and checks that its validity has stopped.
func checkEnded(t *testing.T, what string, h hold) {
	t.Helper()
	<-h.Context().Done()
	until := h.ValidUntil()
	if until.After(time.Now()) {
		t.Errorf("%s: the hold has ended but is valid for %v", what, time.Until(until))
	}
	time.Sleep(10 * time.Second)
	synctest.Wait()
	if later := h.ValidUntil(); !later.Equal(until) {
		t.Errorf("%s: ValidUntil moved by %v after the end", what, later.Sub(until))
	}
}

func TestValidUntilStopsWhenTheHoldEnds(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		operator, ctx := w.client("operator"), t.Context()
		breakWith := func(o client.BreakOptions) func(*client.Lock) error {
			return func(l *client.Lock) error { return operator.Break(ctx, l.Name(), l.Token(), o) }
		}
		for what, end := range map[string]func(*client.Lock) error{
			"unlock":    func(l *client.Lock) error { return l.Unlock(ctx) },
			"close":     func(l *client.Lock) error { return l.Session().Close(ctx) },
			"break now": breakWith(client.BreakOptions{Now: true}),
			"break":     breakWith(client.BreakOptions{Grace: time.Second}),
		} {
			for kind, c := range map[string]*client.Client{"session": w.client("a"), "lease": w.withoutMinHold("a")} {
				l := mustLock(t, c, kind+" "+what, client.AtLeast(time.Hour))
				must(t, end(l))
				checkEnded(t, l.Name(), l)
			}
		}

		c := w.client("a")
		l := mustLock(t, c, "stop", client.StopOnBreak())
		must(t, breakWith(client.BreakOptions{Grace: time.Hour})(l))
		time.Sleep(time.Minute)
		if l.Err() == nil || !l.ValidUntil().After(time.Now()) {
			t.Errorf("during the grace period: Err = %v, valid for %v", l.Err(), time.Until(l.ValidUntil()))
		}
		must(t, breakWith(client.BreakOptions{Now: true})(l))
		time.Sleep(time.Second)
		checkEnded(t, "break now during the grace period", l)

		lease := got[*client.Lease](t)(c.AcquireLease(ctx, "lease", time.Hour))
		must(t, lease.Release(ctx))
		checkEnded(t, "lease", lease)
		s := c.Session()
		must(t, s.Close(ctx))
		checkEnded(t, "session", s)
	})
}

// TestWithLockReportsALossThatOnlyTheReleaseDetects breaks a lock whose revocation never arrives.
func TestWithLockReportsALossThatOnlyTheReleaseDetects(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		p.drop(wire.TypeRevoked)
		err := c.WithLock(t.Context(), "x", func(ctx context.Context, l *client.Lock) error {
			return w.client("b").Break(ctx, "x", l.Token(), client.BreakOptions{Now: true})
		})
		if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("WithLock returned %v, want ErrLockLost and ErrNotHeld", err)
		}
	})
}

func TestWithLockReportsClose(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, ctx := w.client("a"), t.Context()
		must(t, c.WithLock(ctx, "x", func(ctx context.Context, l *client.Lock) error { return l.Unlock(ctx) }))
		err := c.WithLock(ctx, "x", func(_ context.Context, l *client.Lock) error {
			must(t, l.Session().Close(ctx))
			return l.Unlock(ctx)
		})
		if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, client.ErrClosed) {
			t.Errorf("WithLock returned %v, want ErrLockLost and ErrClosed", err)
		}

		var lost error
		err = c.RunElection(ctx, "e", client.Callbacks{
			Lead: func(context.Context, *client.Leadership) error { return c.Close(ctx) },
			Lost: func(err error) { lost = err },
		})
		if !errors.Is(err, client.ErrClosed) || !errors.Is(lost, client.ErrLockLost) {
			t.Errorf("RunElection returned %v and passed %v to Lost", err, lost)
		}
	})
}

func TestLeaseEndsBeforeItIsGivenUp(t *testing.T) {
	for what, giveUp := range map[string]func(context.Context, *client.Lease) error{
		"release": func(ctx context.Context, l *client.Lease) error { return l.Release(ctx) },
		"hand on": func(ctx context.Context, l *client.Lease) error { return errOf(l.HandOn(ctx, time.Second)) },
	} {
		bubble(t, 1, func(t *testing.T, w *world) {
			c, p := w.proxied("a")
			lease := got[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour))
			other := c.Lease(lease.Ref())
			sent := 0
			p.set(func() {
				p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
					if m.Type() == wire.TypeReleaseLease || m.Type() == wire.TypeTakeLease {
						sent++
						if lease.Err() == nil || other.Err() == nil || c.Lease(lease.Ref()).Err() == nil {
							t.Errorf("%s: a handle is valid while the request is in flight", what)
						}
					}
					return []wire.Message{m}, nil
				}
			})
			must(t, giveUp(other.Context(), other)) // the end of its own context does not cancel the request
			p.set(func() {
				if sent == 0 {
					t.Errorf("%s: no request was sent", what)
				}
			})
		})
	}
}

func TestLeaseStaysEndedWhileAHandOnIsUnresolved(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		old := got[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Hour))
		p.drop(wire.TypeReply)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := old.HandOn(ctx, time.Minute); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("HandOn without a response: %v", err)
		}
		if c.Lease(old.Ref()).Err() == nil || old.Err() == nil {
			t.Error("a handle to the old lease is valid")
		}
		p.set(func() { p.down = nil })
		must(t, got[*client.Lease](t)(old.HandOn(t.Context(), time.Minute)).Err())
	})
}

func TestHandOnThatIsNotSentKeepsTheLease(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		lease := got[*client.Lease](t)(w.client("a").AcquireLease(t.Context(), "x", time.Hour))
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := lease.HandOn(canceled, time.Minute); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled context: %v", err)
		}
		if _, err := lease.HandOn(t.Context(), 0); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("TTL 0: %v", err)
		}
		must(t, lease.Err())
	})
}

func TestLeaseEndsOnRevocation(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		broken := got[*client.Lease](t)(a.AcquireLease(ctx, "x", time.Hour))
		taken := a.Lease(got[*client.Lease](t)(b.AcquireLease(ctx, "y", time.Hour)).Ref())
		must(t, taken.Renew(ctx, time.Hour))
		must(t, b.Break(ctx, "x", broken.Token(), client.BreakOptions{Now: true}))
		must(t, errOf(b.Lease(taken.Ref()).HandOn(ctx, time.Hour)))
		time.Sleep(time.Second)
		if !errors.Is(broken.Err(), client.ErrBroken) || !errors.Is(taken.Err(), client.ErrBroken) {
			t.Errorf("broken lease: %v; lease that was taken over: %v", broken.Err(), taken.Err())
		}
	})
}

func TestLeaseOfALostSessionIsFoundWithoutReadingSessions(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		p.refuse(wire.TypeListSessions, 100, wire.Failure{Code: wire.Forbidden, Known: true})
		holder := mustLock(t, w.client("b"), "x")
		acquired := make(chan error)
		go func() { acquired <- errOf(c.AcquireLease(t.Context(), "x", time.Hour)) }()
		time.Sleep(time.Second)
		w.cut("a")
		must(t, holder.Unlock(t.Context()))
		time.Sleep(2 * client.DefaultTTL)
		w.heal("a")
		must(t, <-acquired)
	})
}

func TestCloseReleasesTheLeaseOfALostSession(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, other := w.client("a"), w.client("b")
		holder := mustLock(t, other, "x")
		acquired := make(chan error)
		go func() { acquired <- errOf(c.AcquireLease(t.Context(), "x", time.Hour)) }()
		time.Sleep(time.Second)
		w.cut("a")
		must(t, holder.Unlock(t.Context()))
		time.Sleep(2 * client.DefaultTTL)
		time.AfterFunc(time.Second, func() { w.heal("a") })
		must(t, c.Close(t.Context()))
		if err := <-acquired; !errors.Is(err, client.ErrClosed) {
			t.Fatalf("AcquireLease returned %v, want ErrClosed", err)
		}
		must(t, errOf(other.TryLock(t.Context(), "x")))
	})
}
