package lockd_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// checkLockHandoff passes a lock between two sessions on different nodes, and checks that all nodes
// report the same state.
func checkLockHandoff(t *testing.T, dial func(context.Context, string) (net.Conn, error), endpoints []string) {
	t.Helper()
	firstClient, lastClient := connect(t, dial, endpoints[0]), connect(t, dial, endpoints[len(endpoints)-1])
	a, b := firstClient.open(1, 10*time.Second), lastClient.open(2, 10*time.Second)
	held := firstClient.acquire(a, 1, "jobs/nightly", 0)
	if held.Code != wire.Granted || held.Token == 0 {
		t.Fatalf("first Acquire: got %+v, want a grant with a token", held)
	}
	if got := lastClient.acquire(b, 1, "jobs/nightly", 0); got.Code != wire.Held {
		t.Fatalf("Acquire of a held lock without waiting: got %v, want Held", got.Code)
	}
	if got := lastClient.acquire(b, 2, "jobs/nightly", wire.Forever); got.Code != wire.Queued {
		t.Fatalf("Acquire of a held lock with waiting: got %v, want Queued", got.Code)
	}
	for i, address := range endpoints {
		c := connect(t, dial, address)
		if got := c.get("jobs/nightly"); !got.Found || len(got.Lock.Holders) != 1 ||
			got.Lock.Holders[0].Token != held.Token || got.Lock.WaiterCount != 1 {
			t.Errorf("Get via node %d: got %+v, want one holder with token %d and one waiter", i, got.Lock, held.Token)
		}
	}
	if resp := firstClient.keepAlive(a); resp.Result != 1 {
		t.Errorf("KeepAlive via the first node: got status %d, want renewed", resp.Result)
	}
	if resp := lastClient.keepAlive(b); resp.Result != 1 {
		t.Errorf("KeepAlive via the last node: got status %d, want renewed", resp.Result)
	}
	if code := firstClient.release(a, 2, "jobs/nightly", held.Token); code != wire.OK {
		t.Fatalf("Release: got %v, want OK", code)
	}
	waitEnded, _ := lastClient.awaitEvent(10*time.Second,
		func(m wire.Message) bool { _, ok := m.(*wire.WaitOver); return ok }).(*wire.WaitOver)
	if waitEnded.Outcome.Code != wire.Granted || waitEnded.Outcome.Token <= held.Token {
		t.Errorf("got wait outcome %+v, want a grant with a token above %d", waitEnded.Outcome, held.Token)
	}
}

func TestSingleNodeServes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	checkLockHandoff(t, dialTCP, c.Endpoints())
}

func TestThreeNodesServe(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	for i := range 3 {
		if got, want := c.Server(i).Addresses(), c.Addresses(i); got != want {
			t.Errorf("node %d: Addresses() = %+v, want %+v", i, got, want)
		}
	}
	checkLockHandoff(t, dialTCP, c.Endpoints())
}

func TestThreeNodesServeOnFakeNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		checkLockHandoff(t, c.Net.Host("client").Dial, c.Endpoints())
	})
}

// TestRelayedReplication checks that a cluster with relays serves requests, and that the health
// report shows the relay.
func TestRelayedReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 5, func(_ int, c *lockd.Config) { c.Relay = lockd.RelayOn })
		// Wait for an autopilot iteration.
		time.Sleep(5 * time.Second)
		checkLockHandoff(t, c.Net.Host("client").Dial, c.Endpoints())
		h, err := c.Server(0).Health(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		relays := map[string]int{}
		for _, s := range h.Servers {
			if s.Relay != "" {
				relays[s.Relay]++
			}
		}
		if len(relays) != 1 {
			t.Errorf("got relays %v, want one", relays)
		}
	})
}

// A removed node must log its removal once, and must not log each of its repeated pre-votes.
func TestRemovalIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // the handler serializes writes
		c := testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
			if i == 2 {
				c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			}
		})
		time.Sleep(time.Second)
		mustExecute(t, c.Server(0), lockd.CommandRemove, "n3")
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if n := strings.Count(log.String(), "this node was removed from its cluster"); n != 1 {
			t.Errorf("removal was logged %d times, want once:\n%s", n, &log)
		}
		if n := strings.Count(log.String(), "role changed"); n > 10 {
			t.Errorf("got %d logged role changes, want at most 10", n)
		}
	})
}

// A partitioned node must log when it loses its leader and when it has a leader again. If the
// partition heals while the node is still diagnosing the loss, it must log neither message.
func TestLeaderLossIsLogged(t *testing.T) {
	for _, test := range []struct {
		// healAfter is the time from the start of the test until the partition heals. The node
		// checks for a leader every 10 s.
		healAfter time.Duration
		want      []string
	}{
		{healAfter: time.Minute, want: []string{"no leader", "a leader again"}},
		{healAfter: 20300 * time.Millisecond},
		{healAfter: 21 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer // the handler serializes writes
			heal := time.After(test.healAfter)
			c := testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
				if i == 2 {
					c.Logger = slog.New(slog.NewTextHandler(&log, nil))
				}
			})
			c.Isolate("n3")
			<-heal
			c.Reconnect("n3")
			time.Sleep(time.Minute)
			synctest.Wait()
			var messages []string
			for line := range strings.Lines(log.String()) {
				if _, msg, ok := strings.Cut(line, `msg="this node has `); ok {
					msg, _, _ = strings.Cut(msg, `"`)
					messages = append(messages, msg)
				}
			}
			if !slices.Equal(messages, test.want) {
				t.Errorf("partitioned until %v: got log messages %q, want %q:\n%s",
					test.healAfter, messages, test.want, &log)
			}
		})
	}
}

func TestGrantsSurviveACrashOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[1])
		ref := client.open(1, time.Minute)
		held := client.acquire(ref, 1, "a", 0)
		for i := range 3 {
			c.Crash(i)
		}
		for i := range 3 {
			c.Run(i)
		}
		c.WaitReady()
		reconnected := connect(t, c.Net.Host("client").Dial, c.Endpoints()[2])
		if got := reconnected.get("a"); !got.Found || got.Lock.Holders[0].Token != held.Token {
			t.Fatalf("after the crash: got lock %+v, want a holder with token %d", got, held.Token)
		}
		if resp := reconnected.keepAlive(ref); resp.Result != 1 {
			t.Errorf("KeepAlive: got status %d, want renewed, because a new leader restarts the TTL", resp.Result)
		}
		if reconnected.welcome.Cluster != client.welcome.Cluster ||
			reconnected.welcome.Incarnation != client.welcome.Incarnation {
			t.Error("cluster ID or incarnation changed after the crash")
		}
	})
}

// The lock of a client that stops sending keepalives must pass to the next waiter shortly after the
// TTL, and not earlier.
func TestSessionExpiresWithoutKeepalives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 5 * time.Second
		c := testcluster.StartBubble(t, 3)
		dial := c.Net.Host("client").Dial
		idleClient, waiter := connect(t, dial, c.Endpoints()[0]), connect(t, dial, c.Endpoints()[1])
		a, b := idleClient.open(1, ttl), waiter.open(2, time.Minute)
		openedAt := time.Now()
		idleClient.acquire(a, 1, "x", 0)
		waiter.acquire(b, 1, "x", wire.Forever)
		waitEnded, _ := waiter.awaitEvent(ttl+2*time.Second,
			func(m wire.Message) bool { _, ok := m.(*wire.WaitOver); return ok }).(*wire.WaitOver)
		if elapsed := time.Since(openedAt); elapsed < ttl-100*time.Millisecond || elapsed > ttl+300*time.Millisecond {
			t.Errorf("lock was granted after %v, want the TTL of %v plus at most 300ms", elapsed, ttl)
		}
		if waitEnded.Outcome.Code != wire.Granted || waitEnded.Outcome.PreviousHold.How != locktypes.Expired {
			t.Errorf("got wait outcome %+v, want a grant after an expired hold", waitEnded.Outcome)
		}
	})
}

// A leader must transfer leadership before it stops, so that clients do not wait for an election.
func TestGracefulStopOfTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		leader := c.MustLeader()
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[(leader+1)%3])
		ref := client.open(1, time.Minute)
		start := time.Now()
		c.Stop(leader)
		if got := client.acquire(ref, 1, "a", 0); got.Code != wire.Granted {
			t.Errorf("Acquire after the leader stopped: got %v, want Granted", got.Code)
		}
		if elapsed := time.Since(start); elapsed > 700*time.Millisecond {
			t.Errorf("stopping the leader and acquiring a lock took %v, want at most 700ms", elapsed)
		}
	})
}

// TestTransferLeadership checks that the leader transfers leadership quickly, and that the call has
// no effect on followers.
func TestTransferLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		leader := c.MustLeader()
		start := time.Now()
		for i := range 3 {
			if i != leader {
				if err := c.Server(i).TransferLeadership(t.Context()); err != nil {
					t.Errorf("transfer on follower %s: %v", c.Name(i), err)
				}
			}
		}
		if got := c.MustLeader(); got != leader {
			t.Fatalf("leader changed to %s after calls on followers", c.Name(got))
		}
		if err := c.Server(leader).TransferLeadership(t.Context()); err != nil {
			t.Error(err)
		}
		if got := c.MustLeader(); got == leader {
			t.Errorf("%s is still the leader", c.Name(got))
		}
		if elapsed := time.Since(start); elapsed > 300*time.Millisecond {
			t.Errorf("transfer took %v, want at most 300ms", elapsed)
		}
		single := testcluster.StartBubble(t, 1)
		if err := single.Server(0).TransferLeadership(t.Context()); err != nil {
			t.Errorf("transfer on a single node: %v", err)
		}
		server, err := lockd.New(lockd.Config{Memory: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := server.TransferLeadership(t.Context()); !errors.Is(err, lockd.ErrNotRunning) {
			t.Errorf("transfer before Run: got %v, want ErrNotRunning", err)
		}
	})
}

func TestGracefulStopSendsGoodbye(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1)
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[0])
		c.Stop(0)
		goodbye, _ := client.awaitEvent(time.Second,
			func(m wire.Message) bool { _, ok := m.(*wire.Goodbye); return ok }).(*wire.Goodbye)
		if goodbye.Code != wire.ShuttingDown {
			t.Errorf("got Goodbye code %v, want ShuttingDown", goodbye.Code)
		}
	})
}

func TestCloseStopsRunImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := lockd.New(lockd.Config{
			Name:           "n1",
			Memory:         true,
			ListenHTTP:     lockd.Off,
			Listen:         listenIdle,
			InitialCluster: []lockd.Member{{Name: "n1", Raft: "n1:1"}, {Name: "n2", Raft: "n2:1"}},
			ListenClient:   "n1:2",
			ListenRaft:     "n1:1",
			Insecure:       true,
			Dial: func(ctx context.Context, _ string) (net.Conn, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		runErr := make(chan error, 1)
		go func() { runErr <- s.Run(t.Context()) }()
		time.Sleep(time.Second) // the node is now waiting for n2
		if err := s.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		if err := <-runErr; !errors.Is(err, lockd.ErrClosed) {
			t.Errorf("Run returned %v, want ErrClosed", err)
		}
		if err := s.Close(); err != nil {
			t.Errorf("second Close: %v", err)
		}
		if err := s.Run(t.Context()); err == nil {
			t.Error("second Run succeeded, want an error")
		}
	})
}

// idleListener is a listener that never accepts a connection.
type idleListener struct{ closed chan struct{} }

func listenIdle(context.Context, string) (net.Listener, error) {
	return idleListener{make(chan struct{})}, nil
}

func (s idleListener) Accept() (net.Conn, error) { <-s.closed; return nil, net.ErrClosed }

func (s idleListener) Close() error {
	select {
	case <-s.closed:
	default:
		close(s.closed)
	}
	return nil
}

func (idleListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func TestDataDirectoryInUseIsRejected(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	if err := runOnLoopback(t, c.Nodes[0].Config); !errors.Is(err, lockd.ErrDataDirInUse) {
		t.Errorf("Run on a data directory in use: got %v, want ErrDataDirInUse", err)
	}
}

func TestSnapshotIsSaved(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	var b bytes.Buffer
	if err := c.Server(0).SaveSnapshot(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	if _, saved, err := checkpoint.Unpack(&b); err != nil || saved.IsZero() {
		t.Errorf("got a snapshot of %v, %v; want a dated one", saved, err)
	}
}

// If the leader stops responding while its connections stay open, the other nodes must resume
// service within a few election timeouts and renew the existing sessions.
func TestUnresponsiveLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		leader := c.MustLeader()
		dial := c.Net.Host("client").Dial
		var clients []*rawClient
		var refs []wire.Ref
		for i := range 3 {
			if i != leader {
				client := connect(t, dial, c.Endpoints()[i])
				clients, refs = append(clients, client), append(refs, client.open(uint64(i+1), time.Minute))
			}
		}
		c.Isolate(c.Name(leader))
		partitionedAt := time.Now()
		for i, client := range clients {
			client.renewWithRetry(refs[i], 500*time.Millisecond)
			t.Logf("KeepAlive succeeded after %v", time.Since(partitionedAt))
		}
		for i, client := range clients {
			if got := client.acquire(refs[i], 1, c.Name(i), 0); got.Code != wire.Granted {
				t.Errorf("Acquire: got %v, want Granted", got.Code)
			}
			t.Logf("Acquire returned after %v", time.Since(partitionedAt))
		}
		if elapsed := time.Since(partitionedAt); elapsed > 3*time.Second {
			t.Errorf("failover took %v, want at most 3s", elapsed)
		}
	})
}

// Close may be called before the goroutine that calls Run has started.
func TestCloseBeforeRun(t *testing.T) {
	tier.System(t)
	s, err := lockd.New(lockd.Config{Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := s.Run(t.Context()); !errors.Is(err, lockd.ErrClosed) {
		t.Errorf("Run after Close: got %v, want ErrClosed", err)
	}
}
