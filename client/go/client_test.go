package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// withCluster runs f against a cluster of n nodes in a synctest bubble. The bubble also detects
// goroutines that the clients leak.
func withCluster(t *testing.T, n int, f func(t *testing.T, env *testEnv), configure ...func(i int, c *lockd.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		watchdog := time.AfterFunc(10*time.Minute, func() { panic("test timed out") })
		defer watchdog.Stop()
		env := &testEnv{Cluster: testcluster.StartBubble(t, n, configure...), t: t}
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Minute)
			defer cancel()
			for _, c := range env.clients {
				_ = c.Close(ctx) // tests of Close check the error themselves
			}
		}()
		f(t, env)
	})
}

// A testEnv is a simulated cluster and the clients that a test has created for it.
type testEnv struct {
	*testcluster.Cluster
	t *testing.T

	mu      sync.Mutex // guards clients
	clients []*client.Client
}

// newClient returns a client that connects from the given simulated host and uses the host name as
// its identity.
func (env *testEnv) newClient(host string, configure ...func(*client.Config)) *client.Client {
	env.t.Helper()
	cfg := client.Config{Endpoints: env.Endpoints(), Dial: env.Net.Host(host).Dial, Identity: host}
	for _, f := range configure {
		f(&cfg)
	}
	c, err := client.New(cfg)
	if err != nil {
		env.t.Fatal(err)
	}
	env.mu.Lock()
	defer env.mu.Unlock()
	env.clients = append(env.clients, c)
	return c
}

// partition drops all traffic between host and the nodes until heal is called.
func (env *testEnv) partition(host string) {
	for i := range env.Endpoints() {
		env.Net.Cut(host, env.Name(i))
	}
}

func (env *testEnv) heal(host string) {
	for i := range env.Endpoints() {
		env.Net.Heal(host, env.Name(i))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustGet returns a function that takes a value and an error, fails the test if the error is not
// nil, and returns the value.
func mustGet[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func mustLock(t *testing.T, c *client.Client, name string, opts ...client.Option) *client.Lock {
	t.Helper()
	return mustGet[*client.Lock](t)(c.Lock(t.Context(), name, opts...))
}

func TestLock(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		l := mustLock(t, a, "jobs/nightly", client.Value([]byte("v1")))
		if l.Err() != nil || l.Context().Err() != nil || l.Token() == 0 || l.Floor() != l.Token() ||
			l.Name() != "jobs/nightly" {
			t.Fatalf("got lock %+v with error %v, want a valid exclusive lock", l, l.Err())
		}
		if remaining := time.Until(l.ValidUntil()); remaining < 13*time.Second || remaining > 15*time.Second {
			t.Errorf("lock is valid for %v, want 13s to 15s", remaining)
		}
		if _, err := b.TryLock(t.Context(), "jobs/nightly"); !errors.Is(err, client.ErrNotAcquired) {
			t.Fatalf("TryLock of a held lock: got %v, want ErrNotAcquired", err)
		}
		info := mustGet[client.LockInfo](t)(b.Get(t.Context(), "jobs/nightly"))
		if len(info.Holders) != 1 || info.Holders[0].Identity != "a" || info.Holders[0].Token != l.Token() ||
			string(info.Holders[0].Value) != "v1" ||
			info.Holders[0].Session != l.Session().ID() {
			t.Errorf("Get = %+v, want client a as the only holder, with value v1", info)
		}
		must(t, l.SetValue(t.Context(), []byte("v2")))
		time.Sleep(time.Minute) // keepalives must extend the lock past its TTL
		must(t, l.Err())
		info = mustGet[client.LockInfo](t)(b.Get(t.Context(), "jobs/nightly"))
		if string(info.Holders[0].Value) != "v2" {
			t.Errorf("Get after SetValue = %+v, want value v2", info)
		}
		if info = mustGet[client.LockInfo](t)(
			b.Get(t.Context(), "jobs/nightly", client.Stale()),
		); len(info.Holders) != 1 {
			t.Errorf("stale Get = %+v, want one holder", info)
		}
		must(t, l.Unlock(t.Context()))
		must(t, l.Unlock(t.Context()))
		if cause := context.Cause(l.Context()); !errors.Is(cause, client.ErrReleased) ||
			!errors.Is(l.Err(), client.ErrReleased) {
			t.Errorf("after Unlock: context cause = %v, Err() = %v, want ErrReleased for both", cause, l.Err())
		}
		if err := l.SetValue(t.Context(), nil); !errors.Is(err, client.ErrReleased) {
			t.Errorf("SetValue after Unlock: got %v, want ErrReleased", err)
		}
		if _, err := b.Get(t.Context(), "jobs/nightly"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("Get after Unlock: got %v, want ErrNotFound", err)
		}
		next := mustLock(t, b, "jobs/nightly")
		if next.Token() <= l.Token() {
			t.Errorf("next token = %d, want greater than %d", next.Token(), l.Token())
		}
	})
}

// TestLockModes covers shared locks, semaphores and multi-name locks.
func TestLockModes(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		r1, r2 := mustLock(t, c, "rw", client.Shared()), mustLock(t, c, "rw", client.Shared())
		if _, err := c.TryLock(ctx, "rw"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("exclusive TryLock during shared holds: got %v, want ErrNotAcquired", err)
		}
		must(t, r1.Unlock(ctx))
		must(t, r2.Unlock(ctx))
		writer := mustLock(t, c, "rw")
		if writer.Floor() != writer.Token() {
			t.Errorf("writer's floor = %d, want its token %d", writer.Floor(), writer.Token())
		}
		must(t, writer.Unlock(ctx))
		for range 2 {
			mustLock(t, c, "slots", client.Slots(2))
		}
		if _, err := c.TryLock(ctx, "slots", client.Slots(2)); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock of a full semaphore: got %v, want ErrNotAcquired", err)
		}
		if _, err := c.TryLock(ctx, "slots"); !errors.Is(err, client.ErrWrongKind) {
			t.Errorf("exclusive TryLock of a semaphore: got %v, want ErrWrongKind", err)
		}
		multi := mustGet[*client.Lock](t)(c.LockAll(ctx, []string{"x", "y"}))
		if _, err := c.TryLockAll(ctx, []string{"z", "y"}); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLockAll with one held name: got %v, want ErrNotAcquired", err)
		}
		must(t, multi.Unlock(ctx))
		z := mustGet[*client.Lock](t)(c.TryLockAll(ctx, []string{"z", "y"}))
		if !slices.Equal(z.Names(), []string{"z", "y"}) {
			t.Errorf("Names() = %v, want [z y]", z.Names())
		}
	})
}

// TestReentry checks that only calls made with a lock's context count as nested, and that all other
// calls compete for the lock.
func TestReentry(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		l := mustLock(t, c, "a")
		if _, err := c.TryLock(ctx, "a"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock with an unrelated context: got %v, want ErrNotAcquired", err)
		}
		if _, err := c.Lock(l.Context(), "a"); !errors.Is(err, client.ErrAlreadyHeld) {
			t.Errorf("nested Lock without Reentrant: got %v, want ErrAlreadyHeld", err)
		}
		reentered := mustGet[*client.Lock](t)(c.Lock(l.Context(), "a", client.Reentrant()))
		if reentered.Token() != l.Token() {
			t.Errorf("re-entry token = %d, want %d", reentered.Token(), l.Token())
		}
		must(t, reentered.Unlock(ctx))
		must(t, l.Err())
		if info := mustGet[client.LockInfo](t)(c.Get(ctx, "a")); len(info.Holders) != 1 || info.Holders[0].Levels != 1 {
			t.Errorf("Get after one of two Unlocks = %+v, want one holder with one level", info)
		}
		if token, ok := client.TokenFrom(l.Context()); !ok || token != l.Token() {
			t.Errorf("TokenFrom(lock context) = %d, %t, want %d, true", token, ok, l.Token())
		}
		inner := mustGet[*client.Lock](t)(c.Lock(l.Context(), "b"))
		if token, _ := client.TokenFrom(inner.Context()); token != inner.Token() {
			t.Errorf("TokenFrom(inner context) = %d, want %d", token, inner.Token())
		}
		if _, ok := client.TokenFrom(ctx); ok {
			t.Error("TokenFrom(unrelated context) returned a token")
		}
		must(t, l.Unlock(ctx))
		must(t, inner.Err()) // the inner lock outlives its parent
	})
}

type testKey struct{}

// TestLockContext checks that a lock's context inherits the caller's values, but not its deadline
// or cancellation.
func TestLockContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), testKey{}, "v"), time.Second)
		l := mustGet[*client.Lock](t)(c.Lock(ctx, "a"))
		cancel()
		time.Sleep(2 * time.Second)
		if _, ok := l.Context().Deadline(); ok || l.Context().Err() != nil || l.Context().Value(testKey{}) != "v" {
			t.Errorf("Context() = %v, want a live context with the caller's value and no deadline", l.Context())
		}
		child, cancel := context.WithCancel(l.Context())
		defer cancel()
		must(t, l.Unlock(t.Context()))
		<-child.Done()
		if cause := context.Cause(child); !errors.Is(cause, client.ErrReleased) {
			t.Errorf("derived context's cause = %v, want ErrReleased", cause)
		}
	})
}

// TestQueue checks FIFO order across clients, the position reported by OnQueued, and MaxWait.
func TestQueue(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		const waiters = 5
		first := mustLock(t, env.newClient("first"), "a")
		order := make(chan int, waiters)
		for i := range waiters {
			c := env.newClient(fmt.Sprint("waiter-", i))
			queued := make(chan client.QueueInfo, 1)
			go func() {
				l, err := c.Lock(t.Context(), "a", client.OnQueued(func(q client.QueueInfo) { queued <- q }))
				if err != nil {
					t.Error(err)
				}
				order <- i
				if err := l.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			}()
			if q := <-queued; q.Ahead != i || len(q.Holders) != 1 || q.Holders[0].Identity != "first" {
				t.Fatalf("waiter %d: OnQueued got %+v, want all earlier waiters ahead and one holder", i, q)
			}
		}
		late := env.newClient("late")
		start := time.Now()
		_, err := late.Lock(t.Context(), "a", client.MaxWait(3*time.Second))
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("Lock with MaxWait: got %v, want ErrNotAcquired", err)
		}
		if elapsed := time.Since(start); elapsed < 3*time.Second || elapsed > 5*time.Second {
			t.Errorf("Lock with MaxWait(3s) took %v, want 3s to 5s", elapsed)
		}
		must(t, first.Unlock(t.Context()))
		for i := range waiters {
			if got := <-order; got != i {
				t.Fatalf("grant %d went to waiter %d, want FIFO order", i, got)
			}
		}
	})
}

// TestWithLock checks that WithLock propagates errors and panics, and cancels the callback's
// context when the caller's context is canceled or the lock is lost.
func TestWithLock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		errTest := errors.New("test error")
		fail := func(_ context.Context, l *client.Lock) error { return errors.Join(errTest, l.Err()) }
		if err := c.WithLock(t.Context(), "a", fail); !errors.Is(err, errTest) {
			t.Errorf("WithLock = %v, want the callback's error", err)
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		err := c.WithLock(ctx, "a", func(inner context.Context, l *client.Lock) error {
			cancel(errTest)
			<-inner.Done()
			if token, _ := client.TokenFrom(inner); token != l.Token() {
				t.Errorf("TokenFrom(callback context) = %d, want %d", token, l.Token())
			}
			must(t, l.Err())
			return context.Cause(inner)
		})
		if !errors.Is(err, errTest) {
			t.Errorf("WithLock after cancellation = %v, want the cause of the cancellation", err)
		}
		func() {
			defer func() {
				if err, ok := recover().(error); !ok || !errors.Is(err, errTest) {
					t.Error("WithLock did not propagate the panic")
				}
			}()
			_ = c.WithLock(t.Context(), "a", func(context.Context, *client.Lock) error { panic(errTest) })
		}()
		err = c.WithLock(t.Context(), "a", func(ctx context.Context, _ *client.Lock) error {
			env.partition("a")
			<-ctx.Done()
			return fmt.Errorf("stopped: %w", context.Cause(ctx))
		})
		if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("WithLock after losing the lock = %v, want ErrLockLost and ErrSessionExpired", err)
		}
		env.heal("a")
		unlock := func(_ context.Context, l *client.Lock) error { return l.Unlock(t.Context()) }
		must(t, c.WithLock(t.Context(), "a", unlock))
	})
}

func TestCheckTokens(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		old := mustLock(t, c, "a")
		must(t, old.Unlock(ctx))
		if check := mustGet[client.Check](t)(c.CheckToken(ctx, "a", old.Token())); check.Validity != client.TokenFree {
			t.Errorf("CheckToken of a free lock = %+v, want TokenFree", check)
		}
		l := mustLock(t, c, "a")
		checks := mustGet[[]client.Check](t)(
			c.CheckTokens(ctx, []client.NamedToken{{Name: "a", Token: old.Token()}, {Name: "a", Token: l.Token()}}),
		)
		if checks[0].Validity != client.TokenStale || checks[1].Validity != client.TokenValid ||
			checks[0].Newest != l.Token() ||
			checks[0].Floor != l.Token() {
			t.Errorf("CheckTokens = %+v, want the old token stale and the new one valid", checks)
		}
	})
}

// TestGuardRejectsLostSlot partitions a semaphore holder. Once the next holder of its slot has
// written, the resource must reject the old holder and still accept the holder of the other slot.
func TestGuardRejectsLostSlot(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		resource := guard.Holders{Lock: "pool", Valid: env.newClient("resource").ValidTokens}
		acquireSlot := func(host string) *client.Lock {
			l := mustLock(t, env.newClient(host), "pool", client.Slots(2))
			must(t, resource.Admit(t.Context(), l.Token()))
			return l
		}
		first, second := acquireSlot("first"), acquireSlot("second")
		env.partition("second")
		third := acquireSlot("third")
		if err := resource.Admit(t.Context(), second.Token()); !errors.Is(err, guard.ErrStale) {
			t.Errorf("Admit of the lost slot's token: got %v, want ErrStale", err)
		}
		must(t, resource.Admit(t.Context(), first.Token()))
		must(t, resource.Admit(t.Context(), third.Token()))
	})
}

func TestListLocksSessionsAndNodes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		var want []string
		for i := range 5 {
			name := fmt.Sprint("list/", i)
			mustLock(t, c, name)
			want = append(want, name)
		}
		mustLock(t, c, "other")
		var names []string
		for s, err := range c.List(ctx, "list/") {
			must(t, err)
			names = append(names, s.Name)
		}
		if !slices.Equal(names, want) {
			t.Errorf("List = %v, want list/0 to list/4", names)
		}
		sessions := 0
		for s, err := range c.Sessions(ctx) {
			must(t, err)
			if sessions++; s.ID != c.Session().ID() || s.Identity != "a" || s.TTL != client.DefaultTTL {
				t.Errorf("Sessions yielded %+v, want the client's default session", s)
			}
		}
		if sessions != 1 {
			t.Errorf("got %d sessions, want 1", sessions)
		}
		if s := mustGet[client.SessionInfo](t)(c.SessionInfo(ctx, c.Session().ID())); s.ID != c.Session().ID() {
			t.Errorf("SessionInfo = %+v, want the client's default session", s)
		}
		if _, err := c.SessionInfo(ctx, client.SessionID{1}); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("SessionInfo of an unknown ID: got %v, want ErrNotFound", err)
		}
		time.Sleep(time.Second) // Status is a local read, so let the followers catch up
		nodes := mustGet[[]client.Node](t)(c.Nodes(ctx))
		leaders := 0
		for i, n := range nodes {
			if s := mustGet[client.Status](t)(c.Status(ctx, n.Address)); s.Node != n.ID || s.Name != n.Name ||
				s.Sessions != 1 {
				t.Errorf("node %d: Status = %+v, want one session and the identity of %+v", i, s, n)
			}
			if n.Leader {
				leaders++
			}
		}
		if len(nodes) != 3 || leaders != 1 {
			t.Errorf("Nodes = %+v, want three nodes with one leader", nodes)
		}
	})
}

// TestInvalidArguments checks that invalid requests fail with ErrInvalid and a known outcome,
// whether the client or the cluster rejects them.
func TestInvalidArguments(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, other, ctx := env.newClient("a"), env.newClient("b"), t.Context()
		long := string(make([]byte, 513))
		for name, f := range map[string]func() error{
			"empty name":        func() error { return errOf(c.Lock(ctx, "")) },
			"long name":         func() error { return errOf(c.Lock(ctx, long)) },
			"control character": func() error { return errOf(c.Lock(ctx, "a\nb")) },
			"invalid UTF-8":     func() error { return errOf(c.Lock(ctx, "\xff")) },
			"no names":          func() error { return errOf(c.LockAll(ctx, nil)) },
			"duplicate name":    func() error { return errOf(c.LockAll(ctx, []string{"a", "a"})) },
			"too many names":    func() error { return errOf(c.LockAll(ctx, make([]string, 65))) },
			"zero slots":        func() error { return errOf(c.Lock(ctx, "a", client.Slots(0))) },
			"shared slot":       func() error { return errOf(c.Lock(ctx, "a", client.Shared(), client.Slots(2))) },
			"slot, then shared": func() error { return errOf(c.Lock(ctx, "a", client.Slots(2), client.Shared())) },
			"zero limit":        func() error { return errOf(c.Get(ctx, "a", client.Limit(0))) },
			"high limit":        func() error { return errOf(c.Get(ctx, "a", client.Limit(1001))) },
			"limit of a list":   func() error { return errOf(listNames(ctx, c, client.Limit(1))) },
			"negative wait":     func() error { return errOf(c.Lock(ctx, "a", client.MaxWait(-1))) },
			"long delay":        func() error { return errOf(c.Lock(ctx, "a", client.LockDelay(time.Hour))) },
			"oversized value": func() error {
				return errOf(c.Lock(ctx, "a", client.Value(make([]byte, 65537))))
			},
			"session of another client": func() error {
				return errOf(c.Lock(ctx, "a", client.InSession(other.Session())))
			},
			"short lease TTL": func() error { return errOf(c.AcquireLease(ctx, "a", time.Microsecond)) },
			"lease with a background release": func() error {
				return errOf(c.TryLease(ctx, "a", time.Minute, client.BackgroundRelease()))
			},
			"zero lease TTL": func() error { return errOf(c.TryLease(ctx, "a", 0)) },
			"short session TTL": func() error {
				return errOf(c.NewSession(ctx, client.SessionConfig{TTL: time.Millisecond}))
			},
			"long name in Get": func() error { return errOf(c.Get(ctx, long)) },
			"too many tokens": func() error {
				return errOf(c.CheckTokens(ctx, make([]client.NamedToken, 1001)))
			},
			"malformed lease ref": func() error { return errOf(client.ParseLeaseRef("x.y.z")) },
			"nil Lead callback":   func() error { return c.RunElection(ctx, "a", client.Callbacks{}) },
		} {
			err := f()
			if !errors.Is(err, client.ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid", name, err)
			}
			if e, ok := errors.AsType[*client.Error](err); ok && !e.Known {
				t.Errorf("%s: got %v, want a known outcome", name, err)
			}
		}
		l := mustLock(t, c, "a")
		if err := l.SetValue(ctx, make([]byte, 65537)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("SetValue with an oversized value: got %v, want ErrInvalid", err)
		}
		must(t, l.Unlock(ctx)) // the session is still usable
	})
}
