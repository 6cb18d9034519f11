//go:build unix

package client_test

import (
	"context"
	"errors"
	"net"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestLease lives as long as its TTL, whatever becomes of the session, and whoever knows its reference can deal with it.
func TestLease(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		l := got[*client.Lease](t)(a.AcquireLease(ctx, "a", 20*time.Second))
		if left := time.Until(l.ValidUntil()); left < 18*time.Second || left > 19*time.Second {
			t.Errorf("valid for %v", left)
		}
		if token, ok := client.TokenFrom(l.Context()); !ok || token != l.Token() || l.Floor() != l.Token() {
			t.Errorf("token %d, floor %d of lease %d", token, l.Floor(), l.Token())
		}
		must(t, a.Close(ctx)) // the session is gone, the lease is not
		must(t, l.Err())
		if _, err := b.TryLock(ctx, "a"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("second holder: %v", err)
		}
		ref := got[client.LeaseRef](t)(client.ParseLeaseRef(l.Ref().String()))
		if ref != l.Ref() {
			t.Errorf("reference %v of %v", ref, l.Ref())
		}
		other := b.Lease(ref)
		if !other.ValidUntil().IsZero() || other.Err() != nil {
			t.Errorf("a lease of which nothing is known: %v, %v", other.ValidUntil(), other.Err())
		}
		time.Sleep(10 * time.Second)
		must(t, other.Renew(ctx, time.Minute))
		if left := time.Until(other.ValidUntil()); left < 57*time.Second || left > time.Minute {
			t.Errorf("renewed for %v", left)
		}
		must(t, other.Renew(ctx, time.Second)) // moves nothing back
		if left := time.Until(other.ValidUntil()); left < 57*time.Second {
			t.Errorf("renewed for less: %v", left)
		}
		<-l.Context().Done() // the first program knows nothing of it
		if !errors.Is(l.Err(), client.ErrLockLost) || !errors.Is(context.Cause(l.Context()), client.ErrLockLost) {
			t.Errorf("cause %v", l.Err())
		}
		next := got[*client.Lease](t)(other.HandOn(ctx, 30*time.Second))
		if next.Token() <= other.Token() || next.Ref().ID == ref.ID || next.Previous().How != client.HowHandedOn {
			t.Errorf("handed on: %v, previous %v", next.Ref(), next.Previous())
		}
		if !errors.Is(other.Err(), client.ErrReleased) {
			t.Errorf("the old one: %v", other.Err())
		}
		if err := b.Lease(ref).Renew(ctx, time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("renewal by the old reference: %v", err)
		}
		must(t, next.Release(ctx))
		if err := next.Release(ctx); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("second release: %v", err)
		}
		if _, err := next.HandOn(ctx, time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("take over of what is released: %v", err)
		}
		mustLock(t, b, "a")
	})
}

// TestLeaseIsForgotten when nobody has it any more, long before it ends: a program may renew many, and often.
func TestLeaseIsForgotten(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c := w.client("a")
		l := got[*client.Lease](t)(c.AcquireLease(t.Context(), "a", time.Hour))
		must(t, l.Renew(t.Context(), time.Hour))
		kept := weak.Make(l)
		runtime.GC()
		if kept.Value() != nil {
			t.Error("the client keeps a lease that nobody has")
		}
	})
}

// TestLeaseAfterAWait counts its validity from a renewal: nobody knows how long ago the grant was.
func TestLeaseAfterAWait(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		l := mustLock(t, a, "a")
		leased := make(chan *client.Lease)
		go func() {
			l, err := b.AcquireLease(t.Context(), "a", 10*time.Second)
			if err != nil {
				t.Error(err)
			}
			leased <- l
		}()
		time.Sleep(time.Minute)
		must(t, l.Unlock(t.Context()))
		lease := <-leased
		if left := time.Until(lease.ValidUntil()); left < 8*time.Second || left > 9*time.Second {
			t.Errorf("valid for %v", left)
		}
		next := mustLock(t, a, "a")
		if next.Previous().How != client.HowExpired || lease.Err() == nil {
			t.Errorf("previous %v, lease %v", next.Previous(), lease.Err())
		}
	})
}

// TestLeaseGivenUp leaves nothing behind when its caller waits no more.
func TestLeaseGivenUp(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		for i := range 3 {
			w.Net.Delay("b", w.Name(i), 5*time.Millisecond)
		}
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Millisecond)
			lease, err := b.AcquireLease(ctx, "a", time.Hour)
			cancel()
			if err == nil {
				must(t, lease.Release(t.Context()))
			}
			wait, stop := context.WithTimeout(t.Context(), time.Minute)
			l, err := a.Lock(wait, "a")
			stop()
			must(t, err)
			must(t, l.Unlock(t.Context()))
		}
	})
}

// TestLeaseOfALostSession finds the lease that was granted while its session was lost.
func TestLeaseOfALostSession(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a", func(c *client.Config) { c.TTL = 2 * time.Second }), w.client("b")
		l := mustLock(t, b, "a")
		mustLock(t, a, "other")
		leased := make(chan *client.Lease)
		go func() {
			l, err := a.AcquireLease(t.Context(), "a", time.Hour)
			if err != nil {
				t.Error(err)
			}
			leased <- l
		}()
		time.Sleep(500 * time.Millisecond)
		for i := range 3 {
			w.Net.CutOneWay(w.Name(i), "a")
		}
		must(t, l.Unlock(t.Context()))
		time.Sleep(5 * time.Second)
		w.heal("a")
		lease := <-leased
		info := got[client.LockInfo](t)(b.Get(t.Context(), "a"))
		if len(info.Holders) != 1 || info.Holders[0].Lease != lease.Ref().ID || info.Holders[0].Token != lease.Token() || lease.ValidUntil().IsZero() {
			t.Errorf("lease %v, holders %+v", lease.Ref(), info.Holders)
		}
		must(t, lease.Release(t.Context()))
	})
}

// TestLeaseWaitIsOneWait: MaxWait does not begin anew when the session is lost.
func TestLeaseWaitIsOneWait(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a", func(c *client.Config) { c.TTL = 2 * time.Second }), w.client("b")
		mustLock(t, b, "a")
		mustLock(t, a, "other")
		time.AfterFunc(5*time.Second, func() { w.cut("a") })
		time.AfterFunc(10*time.Second, func() { w.heal("a") })
		began := time.Now()
		_, err := a.AcquireLease(t.Context(), "a", time.Hour, client.MaxWait(12*time.Second))
		if took := time.Since(began); !errors.Is(err, client.ErrNotAcquired) || took > 14*time.Second {
			t.Errorf("a wait of 12s took %v: %v", took, err)
		}
	})
}

// TestLeaseOfNobody loses the answer to a request for a lease, and with it the connection. The caller gives up, and closes the client: the
// lock does not stay taken for the day that nobody knows of.
func TestLeaseOfNobody(t *testing.T) {
	for _, how := range []string{"closed", "lost"} {
		t.Run(how, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				a, b := w.client("a", func(c *client.Config) { c.TTL = 2 * time.Second }), w.client("b")
				mustLock(t, a, "other")
				for i := range 3 {
					w.Net.CutOneWay(w.Name(i), "a")
				}
				time.AfterFunc(50*time.Millisecond, func() { w.cut("a") })
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := a.AcquireLease(ctx, "a", 24*time.Hour)
				if e, ok := errors.AsType[*client.Error](err); !ok || e.Known {
					t.Fatalf("the outcome is known: %v", err)
				}
				if info := got[client.LockInfo](t)(b.Get(t.Context(), "a")); len(info.Holders) != 1 {
					t.Fatalf("not granted: %+v", info)
				}
				if how == "lost" {
					time.Sleep(5 * time.Second)
				}
				w.Net.Reset("a")
				w.heal("a")
				if how == "closed" {
					must(t, a.Close(t.Context()))
				} else {
					time.Sleep(5 * time.Second)
				}
				if info, err := b.Get(t.Context(), "a"); !errors.Is(err, client.ErrNotFound) {
					t.Errorf("it is held: %+v, %v", info, err)
				}
			})
		})
	}
}

// TestHandOnAgain loses the answer to a request to take a lease over. The next call has what the first one was granted.
func TestHandOnAgain(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		old := got[*client.Lease](t)(a.AcquireLease(t.Context(), "a", 24*time.Hour))
		got[client.Status](t)(b.Status(t.Context(), ""))
		for i := range 3 {
			w.Net.CutOneWay(w.Name(i), "b")
		}
		l := b.Lease(old.Ref())
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := l.HandOn(ctx, time.Minute)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Known {
			t.Fatalf("the outcome is known: %v", err)
		}
		w.heal("b")
		time.Sleep(30 * time.Second)
		taken := got[*client.Lease](t)(l.HandOn(t.Context(), time.Minute))
		if left := time.Until(taken.ValidUntil()); left < 50*time.Second || taken.Token() <= old.Token() {
			t.Errorf("%v left with token %d after %d", left, taken.Token(), old.Token())
		}
		if _, err := l.HandOn(t.Context(), time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("once more: %v", err)
		}
		must(t, taken.Release(t.Context()))
	})
}

// TestReleaseWithItsOwnContext waits for the confirmation with the context that the release ends.
func TestReleaseWithItsOwnContext(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		c := w.client("a")
		must(t, c.WithLock(t.Context(), "a", func(ctx context.Context, l *client.Lock) error { return l.Unlock(ctx) }))
		must(t, c.RunElection(t.Context(), "a", client.Callbacks{Lead: func(ctx context.Context, l *client.Leadership) error {
			must(t, l.Resign(ctx))
			return client.ErrStop
		}}))
		lease := got[*client.Lease](t)(c.AcquireLease(t.Context(), "a", time.Hour))
		must(t, lease.Release(lease.Context()))
		s := got[*client.Session](t)(c.NewSession(t.Context(), client.SessionConfig{}))
		mustLock(t, c, "a", client.InSession(s))
		must(t, s.Close(s.Context()))
		must(t, mustLock(t, c, "a").Err())
	})
}

// TestContextThatHasEnded sends nothing that asks for something, and yet releases what is held.
func TestContextThatHasEnded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		l, lease := mustLock(t, c, "a"), got[*client.Lease](t)(c.AcquireLease(t.Context(), "b", time.Hour))
		mine := errors.New("mine")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(mine)
		sent := 0
		p.set(func() {
			p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() != wire.TypeKeepAlive {
					sent++
				}
				return []wire.Message{m}, nil
			}
		})
		for what, f := range map[string]func() error{
			"lock":      func() error { _, err := c.Lock(ctx, "c"); return err },
			"lease":     func() error { _, err := c.AcquireLease(ctx, "c", time.Hour); return err },
			"set value": func() error { return l.SetValue(ctx, nil) },
			"get":       func() error { _, err := c.Get(ctx, "c"); return err },
			"with lock": func() error {
				return c.WithLock(ctx, "c", func(context.Context, *client.Lock) error { t.Error("it runs"); return nil })
			},
		} {
			err := f()
			if e, ok := errors.AsType[*client.Error](err); !ok || !e.Known || !errors.Is(err, mine) {
				t.Errorf("%s: %v", what, err)
			}
		}
		time.Sleep(time.Second)
		p.set(func() {
			if sent > 0 {
				t.Errorf("%d requests were sent", sent)
			}
		})
		for what, f := range map[string]func() error{
			"unlock": func() error { return l.Unlock(ctx) }, "release": func() error { return lease.Release(ctx) },
		} {
			if err := f(); err != nil && !errors.Is(err, mine) {
				t.Errorf("%s: %v", what, err)
			}
		}
		time.Sleep(time.Second)
		for s, err := range w.client("b").List(t.Context(), "") {
			t.Errorf("left behind: %+v, %v", s, err)
		}
	})
}

// TestLeaseRef refuses what is no reference.
func TestLeaseRef(t *testing.T) {
	ref := client.LeaseRef{Name: "a.b/c d", ID: client.LeaseID{1, 2}, Token: 1 << 50}
	if back, err := client.ParseLeaseRef(ref.String()); err != nil || back != ref {
		t.Errorf("%v, %v of %q", back, err, ref)
	}
	for _, bad := range []string{"", ".", "..", "01.2.a", ref.ID.String() + ".x.a", ref.ID.String() + ".1.", ref.ID.String() + ".1", "zz" + ref.String()[2:]} {
		if _, err := client.ParseLeaseRef(bad); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// TestClosedClientWithALeaseIsCollected makes the lease reachable from its client, through the
// configuration. The cleanup of the lease must not keep that cycle alive.
func TestClosedClientWithALeaseIsCollected(t *testing.T) {
	closed := func() weak.Pointer[client.Client] {
		var l *client.Lease
		dial := func(context.Context, string) (net.Conn, error) { return nil, l.Err() }
		c := got[*client.Client](t)(client.New(client.Config{Endpoints: []string{"127.0.0.1:1"}, Dial: dial}))
		l = c.Lease(client.LeaseRef{Name: "a", Token: 1})
		must(t, c.Close(t.Context()))
		return weak.Make(c)
	}()
	runtime.GC()
	if closed.Value() != nil {
		t.Error("the closed client was not collected")
	}
}
