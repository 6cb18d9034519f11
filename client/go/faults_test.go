package client_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/frames"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestPartitionedHolder checks that a partitioned client's calls respect their deadlines, that its
// lock ends exactly at the validity deadline, and that the next grant comes after that.
func TestPartitionedHolder(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		l := mustLock(t, a, "a")
		next := make(chan time.Time, 1)
		go func() {
			l, err := b.Lock(t.Context(), "a")
			if err != nil {
				t.Error(err)
				return
			}
			next <- time.Now()
			if l.Previous().How != client.EndExpired {
				t.Errorf("Previous() = %+v, want an expired hold", l.Previous())
			}
		}()
		time.Sleep(10 * time.Second)
		env.partition("a")
		until := l.ValidUntil()
		for name, f := range map[string]func(ctx context.Context) error{
			"lock":      func(ctx context.Context) error { return errOf(a.Lock(ctx, "b")) },
			"try":       func(ctx context.Context) error { return errOf(a.TryLock(ctx, "c")) },
			"set value": func(ctx context.Context) error { return l.SetValue(ctx, []byte("v")) },
			"get":       func(ctx context.Context) error { return errOf(a.Get(ctx, "a")) },
			"check":     func(ctx context.Context) error { return errOf(a.CheckToken(ctx, "a", 1)) },
			"status":    func(ctx context.Context) error { return errOf(a.Status(ctx, env.Endpoints()[0])) },
			"new session": func(ctx context.Context) error {
				return errOf(a.NewSession(ctx, client.SessionConfig{}))
			},
			"lease": func(ctx context.Context) error {
				return a.Lease(client.LeaseRef{Name: "a", ID: client.LeaseID{1}, Token: 1}).Renew(ctx, time.Minute)
			},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			start := time.Now()
			if err := f(ctx); !errors.Is(err, context.DeadlineExceeded) ||
				!errors.Is(err, client.ErrUnavailable) && name != "lock" && name != "try" && name != "set value" {
				t.Errorf("%s: got %v, want DeadlineExceeded, and ErrUnavailable outside a session", name, err)
			}
			if elapsed := time.Since(start); elapsed != 300*time.Millisecond {
				t.Errorf("%s took %v, want 300ms", name, elapsed)
			}
			cancel()
		}
		<-l.Context().Done()
		if now := time.Now(); now.Before(until) || now.Sub(until) > time.Millisecond {
			t.Errorf("context was canceled %v after the validity deadline, want 0 to 1ms", now.Sub(until))
		}
		if cause := context.Cause(l.Context()); !errors.Is(cause, client.ErrSessionExpired) ||
			!errors.Is(cause, client.ErrLockLost) {
			t.Errorf("context cause = %v, want ErrSessionExpired and ErrLockLost", cause)
		}
		if grantedAt := <-next; grantedAt.Before(until) || grantedAt.Sub(until) > 3*time.Second {
			t.Errorf("next grant came %v after the validity deadline, want 0 to 3s", grantedAt.Sub(until))
		}
		if err := l.Unlock(t.Context()); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("Unlock of a lost lock: got %v, want ErrLockLost", err)
		}
	})
}

// TestReconnectBackoffKeepsSession resets a holder's connections so often that the backoff reaches
// its maximum, which must not outlast the session.
func TestReconnectBackoffKeepsSession(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		l := mustLock(t, env.newClient("a", func(c *client.Config) { c.TTL = time.Second }), "x")
		for range 50 {
			time.Sleep(2 * time.Second)
			must(t, l.Err())
			env.Net.Reset("a")
		}
	})
}

// TestReconnectKeepsQueuePosition repeatedly resets the connections of the first waiter.
func TestReconnectKeepsQueuePosition(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a := env.newClient("a")
		l := mustLock(t, a, "a")
		order := make(chan string, 2)
		var wg sync.WaitGroup
		for _, name := range []string{"first", "second"} {
			c := env.newClient(name)
			queued := make(chan struct{})
			wg.Go(func() {
				l, err := c.Lock(t.Context(), "a", client.OnQueued(func(client.QueueInfo) { close(queued) }))
				if err != nil {
					t.Error(err)
					return
				}
				order <- name
				if err := l.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			})
			<-queued
		}
		for range 5 {
			env.Net.Reset("first")
			time.Sleep(2 * time.Second)
		}
		env.partition("first") // drops the notification of the grant
		must(t, l.Unlock(t.Context()))
		time.Sleep(5 * time.Second)
		env.heal("first")
		for _, want := range []string{"first", "second"} {
			if got := <-order; got != want {
				t.Errorf("lock was granted to %s, want %s", got, want)
			}
		}
		wg.Wait()
	})
}

// TestLocksSurviveNodeCrashes crashes and restarts each node while a lock has a holder and a
// waiter.
func TestLocksSurviveNodeCrashes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		l := mustLock(t, a, "a")
		granted := make(chan *client.Lock)
		go func() {
			l, err := b.Lock(t.Context(), "a")
			if err != nil {
				t.Error(err)
			}
			granted <- l
		}()
		for i := range 3 {
			env.Crash(i)
			env.Net.Reset(env.Name(i))
			time.Sleep(5 * time.Second)
			must(t, l.Err())
			env.Run(i)
			env.WaitReady()
			time.Sleep(5 * time.Second)
		}
		must(t, l.Err())
		must(t, l.Unlock(t.Context()))
		if next := <-granted; next.Token() <= l.Token() {
			t.Errorf("waiter's token = %d, want greater than %d", next.Token(), l.Token())
		}
	})
}

// TestCancelRacesWithGrant cancels a queued request at about the time it is granted. Either the
// caller must receive the lock or the client must release it promptly.
func TestCancelRacesWithGrant(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, c := env.newClient("a"), env.newClient("b"), env.newClient("c")
		for i := range 3 {
			env.Net.Delay("b", env.Name(i), 3*time.Millisecond)
		}
		granted, canceled := 0, 0
		for i := range 40 {
			l := mustLock(t, a, "a")
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() {
				l, err := b.Lock(ctx, "a")
				if err == nil {
					granted++
					err = l.Unlock(t.Context())
				} else if errors.Is(err, context.Canceled) {
					canceled++
					err = nil
				}
				done <- err
			}()
			time.Sleep(50 * time.Millisecond)
			time.AfterFunc(time.Duration(i)*500*time.Microsecond, cancel)
			must(t, l.Unlock(t.Context()))
			must(t, <-done)
			waitCtx, stop := context.WithTimeout(t.Context(), time.Second)
			next := mustGet[*client.Lock](t)(c.Lock(waitCtx, "a"))
			stop()
			must(t, next.Unlock(t.Context()))
			cancel()
		}
		if granted == 0 || canceled == 0 {
			t.Errorf("got %d grants and %d cancellations, want at least one of each", granted, canceled)
		}
	})
}

// TestUnlockIsRetried drops the response to a release and then partitions the client temporarily.
func TestUnlockIsRetried(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		l := mustLock(t, a, "a")
		for i := range 3 {
			env.Net.CutOneWay(env.Name(i), "a")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := l.Unlock(ctx)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Known || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Unlock without a response: got %v, want DeadlineExceeded with an unknown outcome", err)
		}
		if l.Err() == nil {
			t.Error("Err() after Unlock = nil, want an error")
		}
		env.partition("a")
		next := mustLock(t, b, "a")
		env.heal("a")
		must(t, l.Unlock(t.Context()))
		must(t, next.Err())
	})
}

// TestCloseDuringPartition closes a partitioned client that has a lock and several blocked calls.
// The synctest bubble verifies that no goroutine leaks.
func TestCloseDuringPartition(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		holder := mustLock(t, env.newClient("holder"), "taken")
		c := env.newClient("a")
		l := mustLock(t, c, "a")
		var wg sync.WaitGroup
		startBlocked := func(f func() error) {
			wg.Go(func() {
				if err := f(); !errors.Is(err, client.ErrClosed) {
					t.Errorf("blocked call returned %v, want ErrClosed", err)
				}
			})
		}
		startBlocked(func() error { _, err := c.Lock(t.Context(), "taken"); return err })
		startBlocked(func() error { _, err := c.AcquireLease(t.Context(), "taken", time.Minute); return err })
		time.Sleep(time.Second)
		env.partition("a")
		startBlocked(func() error { _, err := c.Get(t.Context(), "a"); return err })
		startBlocked(func() error { _, err := c.NewSession(t.Context(), client.SessionConfig{}); return err })
		startBlocked(func() error { return l.SetValue(t.Context(), make([]byte, 1000)) })
		eventsDone := make(chan struct{})
		go func() {
			defer close(eventsDone)
			for range c.Session().Events() {
			}
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if err := c.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Close = %v, want DeadlineExceeded", err)
		}
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Errorf("Close took %v, want 1s", elapsed)
		}
		wg.Wait()
		<-eventsDone
		if !errors.Is(context.Cause(l.Context()), client.ErrReleased) {
			t.Errorf("context cause = %v, want ErrReleased", context.Cause(l.Context()))
		}
		wantMatch(t, l.Unlock(t.Context()), client.ErrUnavailable)
		for name, err := range map[string]error{
			"lock": func() error { _, err := c.Lock(t.Context(), "a"); return err }(),
			"get":  func() error { _, err := c.Get(t.Context(), "a"); return err }(),
		} {
			if !errors.Is(err, client.ErrClosed) {
				t.Errorf("%s after Close: got %v, want ErrClosed", name, err)
			}
		}
		must(t, c.Close(t.Context()))
		must(t, holder.Err())
	})
}

// TestSuspend simulates a host suspend that the monotonic clock does not count. Err must report the
// loss immediately, and the Done channel must be closed soon after.
func TestSuspend(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		var suspended atomic.Int64
		a := env.newClient("a", func(c *client.Config) {
			c.Suspended = func() time.Duration { return time.Duration(suspended.Load()) }
		})
		l := mustLock(t, a, "a")
		ctx := l.Context()
		time.Sleep(time.Second)
		suspended.Add(int64(5 * time.Second))
		must(t, l.Err())
		if remaining := time.Until(l.ValidUntil()); remaining > 10*time.Second {
			t.Errorf("lock is valid for %v after a 5s suspend, want at most 10s", remaining)
		}
		time.Sleep(10 * time.Second) // a keepalive restores the full validity
		must(t, l.Err())
		suspended.Add(int64(20 * time.Second))
		if !errors.Is(ctx.Err(), context.Canceled) || !errors.Is(l.Err(), client.ErrSessionExpired) {
			t.Errorf("after a long suspend: context error = %v, Err() = %v; want Canceled and ErrSessionExpired",
				ctx.Err(), l.Err())
		}
		other := mustLock(t, a, "b")
		suspended.Add(int64(20 * time.Second))
		start := time.Now()
		<-other.Context().Done()
		if elapsed := time.Since(start); elapsed > 2*time.Second {
			t.Errorf("context was canceled %v after the suspend, want at most 2s", elapsed)
		}
	})
}

// TestSessionFailsOverFromHungNode drops all traffic to the connected node without closing the
// connection. The session must continue on another node.
func TestSessionFailsOverFromHungNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		var mu sync.Mutex
		var dialed []string
		host := env.Net.Host("a")
		a := env.newClient("a", func(c *client.Config) {
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				mu.Lock()
				dialed = append(dialed, address)
				mu.Unlock()
				return host.Dial(ctx, address)
			}
		})
		l := mustLock(t, a, "a")
		mu.Lock()
		last, _, _ := net.SplitHostPort(dialed[len(dialed)-1])
		mu.Unlock()
		env.Net.Cut("a", last)
		time.Sleep(time.Minute)
		must(t, l.Err())
		must(t, l.Unlock(t.Context()))
	})
}

// TestFullSocketDoesNotBlockCallers sends more data than the socket can buffer. Every call must
// still return at its deadline.
func TestFullSocketDoesNotBlockCallers(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a := env.newClient("a")
		l := mustLock(t, a, "a")
		env.partition("a")
		start := time.Now()
		for range 3 { // sequential calls write directly to the socket
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if err := l.SetValue(ctx, make([]byte, 64<<10)); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
			cancel()
		}
		if elapsed := time.Since(start); elapsed != 300*time.Millisecond {
			t.Errorf("three sequential calls took %v, want 300ms", elapsed)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				if err := l.SetValue(ctx, make([]byte, 60<<10)); !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		start = time.Now()
		wg.Wait()
		if elapsed := time.Since(start); elapsed != 2*time.Second {
			t.Errorf("concurrent calls took %v, want 2s", elapsed)
		}
		env.heal("a")
		time.Sleep(5 * time.Second)
		must(t, l.Err())
		must(t, l.Unlock(t.Context()))
	})
}

// TestSessionReopensAfterLoss checks that a lost session reopens with a new ID, resubmits its
// pending requests, and reports each state change as an event.
func TestSessionReopensAfterLoss(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		s := mustGet[*client.Session](t)(
			a.NewSession(t.Context(), client.SessionConfig{TTL: 2 * time.Second, Identity: "short"}),
		)
		l := mustLock(t, a, "a", client.InSession(s))
		firstID, sessionCtx := s.ID(), s.Context()
		held := mustLock(t, b, "b")
		granted := make(chan *client.Lock)
		go func() {
			l, err := a.Lock(t.Context(), "b", client.InSession(s))
			if err != nil {
				t.Error(err)
			}
			granted <- l
		}()
		var events []client.SessionEvent
		eventsDone := make(chan struct{})
		go func() {
			defer close(eventsDone)
			for e := range s.Events() {
				events = append(events, e)
			}
		}()
		time.Sleep(time.Second)
		env.partition("a")
		<-sessionCtx.Done()
		if !errors.Is(context.Cause(sessionCtx), client.ErrSessionExpired) ||
			!errors.Is(l.Err(), client.ErrSessionExpired) {
			t.Errorf("session context cause = %v, lock error = %v; want ErrSessionExpired for both",
				context.Cause(sessionCtx), l.Err())
		}
		if s.ID() != (client.SessionID{}) || !s.ValidUntil().IsZero() {
			t.Errorf("lost session has ID %v and deadline %v, want zero values", s.ID(), s.ValidUntil())
		}
		tryErr := make(chan error)
		go func() {
			_, err := a.TryLock(t.Context(), "c", client.InSession(s))
			tryErr <- err
		}()
		time.Sleep(5 * time.Second)
		env.heal("a")
		must(t, <-tryErr)
		must(t, held.Unlock(t.Context()))
		next := <-granted
		if next.Session() != s || s.ID() == firstID || s.ID() == (client.SessionID{}) {
			t.Errorf("session ID after reopening = %v, want a nonzero ID other than %v", s.ID(), firstID)
		}
		must(t, next.Err())
		must(t, s.Close(t.Context()))
		<-eventsDone
		var kinds []client.SessionEventKind
		for _, e := range events {
			kinds = append(kinds, e.Kind)
		}
		want := []client.SessionEventKind{client.SessionJeopardy, client.SessionLost, client.SessionOpened}
		if len(kinds) < len(want) || kinds[0] != want[0] || kinds[1] != want[1] || kinds[2] != want[2] {
			t.Errorf("got events %v, want jeopardy, lost and opened first", kinds)
		}
		if events[1].ID != firstID || !errors.Is(events[1].Err, client.ErrSessionExpired) {
			t.Errorf("loss event = %+v, want the old ID and ErrSessionExpired", events[1])
		}
		if !errors.Is(next.Err(), client.ErrReleased) {
			t.Errorf("Err() after closing the session = %v, want ErrReleased", next.Err())
		}
		if _, err := a.Lock(t.Context(), "d", client.InSession(s)); !errors.Is(err, client.ErrClosed) {
			t.Errorf("Lock in a closed session: got %v, want ErrClosed", err)
		}
		mustLock(t, b, "b")
	})
}

// TestDisconnectGrace checks that Config.Grace frees the locks of a disconnected client long before
// its TTL.
func TestDisconnectGrace(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a := env.newClient("a", func(c *client.Config) { c.TTL, c.Grace = time.Minute, 2*time.Second })
		b := env.newClient("b")
		l := mustLock(t, a, "a")
		time.Sleep(time.Minute)
		must(t, l.Err())
		env.Net.Reset("a")
		env.partition("a")
		start := time.Now()
		mustLock(t, b, "a")
		if elapsed := time.Since(start); elapsed < time.Second || elapsed > 5*time.Second {
			t.Errorf("lock became free after %v, want 1s to 5s", elapsed)
		}
		if l.Err() == nil {
			t.Error("the old holder's lock is still valid after the next grant")
		}
	})
}

// TestClusterReplaced points the endpoints at a different cluster. The client must lose its locks
// and continue with the new cluster.
func TestClusterReplaced(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		other := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.ClusterName = "other" })
		var replaced atomic.Bool
		a := env.newClient("a", func(c *client.Config) {
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if replaced.Load() {
					return other.Net.Host("a").Dial(ctx, address)
				}
				return env.Net.Host("a").Dial(ctx, address)
			}
		})
		l := mustLock(t, a, "a")
		replaced.Store(true)
		env.Net.Reset("a")
		<-l.Context().Done()
		if !errors.Is(l.Err(), client.ErrSessionExpired) {
			t.Errorf("Err() = %v, want ErrSessionExpired", l.Err())
		}
		must(t, mustLock(t, a, "a").Err())
		if info := mustGet[client.LockInfo](t)(a.Get(t.Context(), "a")); info.Holders[0].Session != a.Session().ID() {
			t.Errorf("Get = %+v, want the client's new session as the holder", info)
		}
	})
}

// startFakeNode listens on address and sends response to every Hello. If response is nil, it never
// responds.
func startFakeNode(t *testing.T, h *fakenet.Host, address string, response wire.Message) {
	t.Helper()
	l, err := h.Listen(address)
	must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(func() {
		must(t, l.Close())
		wg.Wait()
	})
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer func() { _ = conn.Close() }()
				if m, err := wire.NewReader(conn, wire.MaxHelloSize).Read(); err != nil || m.Type() != wire.TypeHello {
					return
				}
				if response == nil {
					_, _ = conn.Read(make([]byte, 1)) // block until the client disconnects
					return
				}
				writer := frames.NewWriter(conn)
				_ = writer.Write(response)
				_ = writer.Flush()
			})
		}
	})
}

// TestPermanentRejection checks that calls fail promptly when every node rejects the client.
func TestPermanentRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakenet.New()
		startFakeNode(t, network.Host("x"), "x:1", &wire.Goodbye{Code: wire.Unauthenticated, Text: "no credential"})
		startFakeNode(t, network.Host("y"), "y:1", &wire.Goodbye{Code: wire.Unauthenticated})
		c, err := client.New(client.Config{Endpoints: []string{"x:1", "y:1"}, Dial: network.Host("a").Dial})
		must(t, err)
		defer func() { must(t, c.Close(t.Context())) }()
		for name, f := range map[string]func() error{
			"lock":    func() error { return errOf(c.Lock(t.Context(), "a")) },
			"session": func() error { return errOf(c.NewSession(t.Context(), client.SessionConfig{})) },
			"get":     func() error { return errOf(c.Get(t.Context(), "a")) },
			"status":  func() error { return errOf(c.Status(t.Context(), "x:1")) },
		} {
			start := time.Now()
			err := f()
			e, ok := errors.AsType[*client.Error](err)
			if !ok || !errors.Is(err, client.ErrUnauthenticated) || !e.Known ||
				e.Code != uint16(wire.Unauthenticated) ||
				e.Endpoint == "" {
				t.Errorf("%s: got %v, want ErrUnauthenticated with a code, an endpoint and a known outcome", name, err)
			}
			if elapsed := time.Since(start); elapsed > 3*time.Second {
				t.Errorf("%s took %v, want at most 3s", name, elapsed)
			}
		}
	})
}

// TestBadEndpointsAreSkipped configures endpoints that hang, reject the client, violate the
// protocol or are unreachable.
func TestBadEndpointsAreSkipped(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		startFakeNode(t, env.Net.Host("silent"), "silent:1", nil)
		startFakeNode(t, env.Net.Host("stopping"), "stopping:1", &wire.Goodbye{Code: wire.ShuttingDown})
		startFakeNode(t, env.Net.Host("garbled"), "garbled:1", &wire.KeepAliveResponse{})
		env.Net.Cut("a", "lost")
		a := env.newClient("a", func(c *client.Config) {
			c.Endpoints = append([]string{"silent:1", "stopping:1", "garbled:1", "lost:1", "unknown:1"}, c.Endpoints...)
		})
		for range 10 {
			env.Net.Reset("a")
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			l := mustGet[*client.Lock](t)(a.Lock(ctx, "a"))
			must(t, l.Unlock(ctx))
			mustGet[client.Status](t)(a.Status(ctx, ""))
			cancel()
		}
		if _, err := a.Status(t.Context(), "unknown:1"); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("Status of an unreachable node: got %v, want ErrUnavailable", err)
		}
	})
}
