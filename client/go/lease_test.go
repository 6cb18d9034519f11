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

// TestLease checks that a lease outlives its session and that another client can renew it, take it
// over and release it with its LeaseRef.
func TestLease(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		l := mustGet[*client.Lease](t)(a.AcquireLease(ctx, "a", 20*time.Second))
		if remaining := time.Until(l.ValidUntil()); remaining < 18*time.Second || remaining > 19*time.Second {
			t.Errorf("lease is valid for %v, want 18s to 19s", remaining)
		}
		if token, ok := client.TokenFrom(l.Context()); !ok || token != l.Token() || l.Floor() != l.Token() {
			t.Errorf("context token = %d, floor = %d, want %d for both", token, l.Floor(), l.Token())
		}
		must(t, a.Close(ctx)) // ends the session but not the lease
		must(t, l.Err())
		if _, err := b.TryLock(ctx, "a"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock of a leased lock: got %v, want ErrNotAcquired", err)
		}
		ref := mustGet[client.LeaseRef](t)(client.ParseLeaseRef(l.Ref().String()))
		if ref != l.Ref() {
			t.Errorf("parsed reference = %v, want %v", ref, l.Ref())
		}
		other := b.Lease(ref)
		if !other.ValidUntil().IsZero() {
			t.Errorf("new handle: ValidUntil() = %v, want zero", other.ValidUntil())
		}
		wantMatch(t, other.Err(), client.ErrInvalid) // the lease may have expired
		wantMatch(t, context.Cause(other.Context()), client.ErrInvalid)
		time.Sleep(10 * time.Second)
		must(t, other.Renew(ctx, time.Minute))
		must(t, errors.Join(other.Err(), other.Context().Err()))
		if remaining := time.Until(other.ValidUntil()); remaining < 57*time.Second || remaining > time.Minute {
			t.Errorf("renewed lease is valid for %v, want 57s to 1m", remaining)
		}
		must(t, other.Renew(ctx, time.Second)) // must not shorten the lease
		if remaining := time.Until(other.ValidUntil()); remaining < 57*time.Second {
			t.Errorf("lease is valid for %v after a shorter renewal, want at least 57s", remaining)
		}
		<-l.Context().Done() // the original handle is unaware of the renewal
		if !errors.Is(l.Err(), client.ErrLockLost) || !errors.Is(context.Cause(l.Context()), client.ErrLockLost) {
			t.Errorf("expired handle: Err() = %v, want ErrLockLost", l.Err())
		}
		next := mustGet[*client.Lease](t)(other.TakeOver(ctx, 30*time.Second))
		if next.Token() <= other.Token() || next.Ref().ID == ref.ID || next.Previous().How != client.EndHandedOver {
			t.Errorf("after the takeover: Ref() = %v, Previous() = %v, want a new ID, a higher token and a handover",
				next.Ref(), next.Previous())
		}
		if !errors.Is(other.Err(), client.ErrReleased) {
			t.Errorf("old handle after the takeover: Err() = %v, want ErrReleased", other.Err())
		}
		if err := b.Lease(ref).Renew(ctx, time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("Renew with the old reference: got %v, want ErrNotHeld", err)
		}
		must(t, next.Release(ctx))
		if err := next.Release(ctx); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("second Release: got %v, want ErrNotHeld", err)
		}
		if _, err := next.TakeOver(ctx, time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("takeover of a released lease: got %v, want ErrNotHeld", err)
		}
		mustLock(t, b, "a")
	})
}

// TestUnreferencedLeaseIsCollected checks that a handle can be garbage collected before its lease
// expires. Otherwise a process that renews many leases would accumulate handles.
func TestUnreferencedLeaseIsCollected(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "a", time.Hour))
		must(t, l.Renew(t.Context(), time.Hour))
		weakRef := weak.Make(l)
		runtime.GC()
		if weakRef.Value() != nil {
			t.Error("the unreferenced lease was not collected")
		}
	})
}

// TestQueuedLeaseIsRenewed checks that the validity of a lease that had to wait starts with a
// renewal, because the time of the grant is unknown.
func TestQueuedLeaseIsRenewed(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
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
		if remaining := time.Until(lease.ValidUntil()); remaining < 8*time.Second || remaining > 9*time.Second {
			t.Errorf("lease is valid for %v, want 8s to 9s", remaining)
		}
		next := mustLock(t, a, "a")
		if next.Previous().How != client.EndExpired || lease.Err() == nil {
			t.Errorf("next grant: Previous() = %v, lease error = %v, want an expired lease", next.Previous(),
				lease.Err())
		}
	})
}

// TestCanceledLeaseRequestIsReleased cancels AcquireLease at different stages. The lock must become
// free each time.
func TestCanceledLeaseRequestIsReleased(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		for i := range 3 {
			env.Net.Delay("b", env.Name(i), 5*time.Millisecond)
		}
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Millisecond)
			lease, err := b.AcquireLease(ctx, "a", time.Hour)
			cancel()
			if err == nil {
				must(t, lease.Release(t.Context()))
			}
			waitCtx, stop := context.WithTimeout(t.Context(), time.Minute)
			l, err := a.Lock(waitCtx, "a")
			stop()
			must(t, err)
			must(t, l.Unlock(t.Context()))
		}
	})
}

// TestLeaseGrantedToLostSessionIsRecovered checks that AcquireLease finds a lease whose grant was
// lost along with the session.
func TestLeaseGrantedToLostSessionIsRecovered(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a", func(c *client.Config) { c.TTL = 2 * time.Second }), env.newClient("b")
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
			env.Net.CutOneWay(env.Name(i), "a")
		}
		must(t, l.Unlock(t.Context()))
		time.Sleep(5 * time.Second)
		env.heal("a")
		lease := <-leased
		info := mustGet[client.LockInfo](t)(b.Get(t.Context(), "a"))
		if len(info.Holders) != 1 || info.Holders[0].Lease != lease.Ref().ID ||
			info.Holders[0].Token != lease.Token() ||
			lease.ValidUntil().IsZero() {
			t.Errorf("got lease %v and holders %+v, want that lease as the only holder", lease.Ref(), info.Holders)
		}
		must(t, lease.Release(t.Context()))
	})
}

// TestLeaseMaxWaitSpansSessions checks that losing the session does not restart MaxWait.
func TestLeaseMaxWaitSpansSessions(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a", func(c *client.Config) { c.TTL = 2 * time.Second }), env.newClient("b")
		mustLock(t, b, "a")
		mustLock(t, a, "other")
		time.AfterFunc(5*time.Second, func() { env.partition("a") })
		time.AfterFunc(10*time.Second, func() { env.heal("a") })
		start := time.Now()
		_, err := a.AcquireLease(t.Context(), "a", time.Hour, client.MaxWait(12*time.Second))
		if elapsed := time.Since(start); !errors.Is(err, client.ErrNotAcquired) || elapsed > 14*time.Second {
			t.Errorf("AcquireLease with MaxWait(12s) took %v and returned %v, want ErrNotAcquired within 14s", elapsed,
				err)
		}
	})
}

// TestAbandonedLeaseIsReleased drops the response to a lease request until the caller times out.
// The client must release the lease, whether it is closed or its session is lost.
func TestAbandonedLeaseIsReleased(t *testing.T) {
	for _, sessionEnd := range []string{"closed", "lost"} {
		t.Run(sessionEnd, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, env *testEnv) {
				a, b := env.newClient("a", func(c *client.Config) { c.TTL = 2 * time.Second }), env.newClient("b")
				mustLock(t, a, "other")
				for i := range 3 {
					env.Net.CutOneWay(env.Name(i), "a")
				}
				time.AfterFunc(50*time.Millisecond, func() { env.partition("a") })
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := a.AcquireLease(ctx, "a", 24*time.Hour)
				if e, ok := errors.AsType[*client.Error](err); !ok || e.Known {
					t.Fatalf("AcquireLease = %v, want an unknown outcome", err)
				}
				if info := mustGet[client.LockInfo](t)(b.Get(t.Context(), "a")); len(info.Holders) != 1 {
					t.Fatalf("Get = %+v, want the lease to be granted", info)
				}
				if sessionEnd == "lost" {
					time.Sleep(5 * time.Second)
				}
				env.Net.Reset("a")
				env.heal("a")
				if sessionEnd == "closed" {
					must(t, a.Close(t.Context()))
				} else {
					time.Sleep(5 * time.Second)
				}
				if info, err := b.Get(t.Context(), "a"); !errors.Is(err, client.ErrNotFound) {
					t.Errorf("Get = %+v, %v, want ErrNotFound", info, err)
				}
			})
		})
	}
}

// TestTakeOverIsIdempotent drops the response to a takeover. The next call must return the lease
// that the first call created.
func TestTakeOverIsIdempotent(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		old := mustGet[*client.Lease](t)(a.AcquireLease(t.Context(), "a", 24*time.Hour))
		mustGet[client.Status](t)(b.Status(t.Context(), ""))
		for i := range 3 {
			env.Net.CutOneWay(env.Name(i), "b")
		}
		l := b.Lease(old.Ref())
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := l.TakeOver(ctx, time.Minute)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Known {
			t.Fatalf("takeover without a response: got %v, want an unknown outcome", err)
		}
		env.heal("b")
		time.Sleep(30 * time.Second)
		taken := mustGet[*client.Lease](t)(l.TakeOver(t.Context(), time.Minute))
		if remaining := time.Until(taken.ValidUntil()); remaining < 50*time.Second || taken.Token() <= old.Token() {
			t.Errorf("new lease is valid for %v with token %d, want at least 50s and a token above %d", remaining,
				taken.Token(), old.Token())
		}
		if _, err := l.TakeOver(t.Context(), time.Minute); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("takeover after a confirmed takeover: got %v, want ErrNotHeld", err)
		}
		must(t, taken.Release(t.Context()))
	})
}

// TestReleaseWithContextOfReleasedHold passes a hold's own context to the call that releases the
// hold. The call cancels that context, but must still wait for the cluster's confirmation.
func TestReleaseWithContextOfReleasedHold(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		must(t, c.WithLock(t.Context(), "a", func(ctx context.Context, l *client.Lock) error { return l.Unlock(ctx) }))
		lead := func(ctx context.Context, l *client.Leadership) error {
			must(t, l.Resign(ctx))
			return client.ErrStop
		}
		must(t, c.RunElection(t.Context(), "a", client.Callbacks{Lead: lead}))
		lease := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "a", time.Hour))
		must(t, lease.Release(lease.Context()))
		s := mustGet[*client.Session](t)(c.NewSession(t.Context(), client.SessionConfig{}))
		mustLock(t, c, "a", client.InSession(s))
		must(t, s.Close(s.Context()))
		must(t, mustLock(t, c, "a").Err())
	})
}

// TestCanceledContext checks that a canceled context prevents new requests but not releases.
func TestCanceledContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		l, lease := mustLock(t, c, "a"), mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "b", time.Hour))
		errTest := errors.New("test error")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(errTest)
		sent := 0
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() != wire.TypeKeepAlive {
					sent++
				}
				return []wire.Message{m}, nil
			}
		})
		for name, f := range map[string]func() error{
			"lock":      func() error { _, err := c.Lock(ctx, "c"); return err },
			"lease":     func() error { _, err := c.AcquireLease(ctx, "c", time.Hour); return err },
			"set value": func() error { return l.SetValue(ctx, nil) },
			"get":       func() error { _, err := c.Get(ctx, "c"); return err },
			"with lock": func() error {
				return c.WithLock(ctx, "c", func(context.Context, *client.Lock) error {
					t.Error("WithLock called its callback")
					return nil
				})
			},
		} {
			err := f()
			if e, ok := errors.AsType[*client.Error](err); !ok || !e.Known || !errors.Is(err, errTest) {
				t.Errorf("%s: got %v, want the context's cause with a known outcome", name, err)
			}
		}
		time.Sleep(time.Second)
		p.withMutex(func() {
			if sent > 0 {
				t.Errorf("sent %d requests, want 0", sent)
			}
		})
		for name, f := range map[string]func() error{
			"unlock": func() error { return l.Unlock(ctx) }, "release": func() error { return lease.Release(ctx) },
		} {
			if err := f(); err != nil && !errors.Is(err, errTest) {
				t.Errorf("%s: got %v, want nil or the context's cause", name, err)
			}
		}
		time.Sleep(time.Second)
		for s, err := range env.newClient("b").List(t.Context(), "") {
			t.Errorf("List yielded %+v, %v, want no locks", s, err)
		}
	})
}

func TestParseLeaseRef(t *testing.T) {
	ref := client.LeaseRef{Name: "a.b/c d", ID: client.LeaseID{1, 2}, Token: 1 << 50}
	if parsed, err := client.ParseLeaseRef(ref.String()); err != nil || parsed != ref {
		t.Errorf("ParseLeaseRef = %v, %v, want %q", parsed, err, ref)
	}
	for _, bad := range []string{
		"", ".", "..", "01.2.a",
		ref.ID.String() + ".x.a", ref.ID.String() + ".1.", ref.ID.String() + ".1", "zz" + ref.String()[2:],
	} {
		if _, err := client.ParseLeaseRef(bad); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("ParseLeaseRef(%q): got %v, want ErrInvalid", bad, err)
		}
	}
}

// TestClosedClientWithALeaseIsCollected makes the lease reachable from its client, through the
// configuration. The cleanup of the lease must not keep that cycle alive.
func TestClosedClientWithALeaseIsCollected(t *testing.T) {
	closed := func() weak.Pointer[client.Client] {
		var l *client.Lease
		dial := func(context.Context, string) (net.Conn, error) { return nil, l.Err() }
		c := mustGet[*client.Client](t)(client.New(client.Config{Endpoints: []string{"127.0.0.1:1"}, Dial: dial}))
		l = c.Lease(client.LeaseRef{Name: "a", Token: 1})
		must(t, c.Close(t.Context()))
		return weak.Make(c)
	}()
	runtime.GC()
	if closed.Value() != nil {
		t.Error("the closed client was not collected")
	}
}
