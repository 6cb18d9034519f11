package lockd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const removedText = "this node was removed from its cluster"

// mustExecute executes a cluster command via a node and returns its result.
func mustExecute(t *testing.T, s *lockd.Server, kind lockd.CommandKind, node string) string {
	t.Helper()
	result, err := s.Execute(t.Context(), lockd.ClusterCommand{Kind: kind, Node: node})
	if err != nil {
		t.Fatalf("%s %s: %v", kind, node, err)
	}
	return result
}

// statusOf returns the status of a node.
func statusOf(t *testing.T, s *lockd.Server) lockd.NodeStatus {
	t.Helper()
	status, err := s.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// newAppClient returns a client that is closed when the test ends.
func newAppClient(t *testing.T, c *testcluster.Cluster, endpoints ...string) *client.Client {
	t.Helper()
	return testcluster.NewClient(t, client.Config{Endpoints: endpoints, Dial: c.Net.Host("app").Dial})
}

// requestN3 sends a request to the HTTP port of n3.
func requestN3(t *testing.T, c *testcluster.Cluster, method, path, body string) (*http.Response, error) {
	t.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return c.Net.Host("app").Dial(ctx, c.Addresses(2).HTTP)
	}
	r, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	return (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
}

// wantRemovedResponse checks that an HTTP request fails with status 503 and names the removal.
func wantRemovedResponse(t *testing.T, c *testcluster.Cluster, method, path, body string) {
	t.Helper()
	response, err := requestN3(t, c, method, path, body)
	if err != nil {
		t.Errorf("%s %s: %v", method, path, err)
		return
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), removedText) {
		t.Errorf("%s %s = %d %s, want 503 and the removal", method, path, response.StatusCode, text)
	}
}

func TestRemovedNodeRejectsAllRequests(t *testing.T) {
	type cluster = *testcluster.Cluster
	remove := func(t *testing.T, c cluster) { t.Helper(); mustExecute(t, c.Server(0), lockd.CommandRemove, "n3") }
	for name, removeN3 := range map[string]func(*testing.T, cluster){
		"voter": remove,
		"learner": func(t *testing.T, c cluster) {
			mustExecute(t, c.Server(0), lockd.CommandDemote, "n3")
			remove(t, c)
		},
		"leader": func(t *testing.T, c cluster) {
			mustExecute(t, c.Server(0), lockd.CommandTransfer, "n3")
			remove(t, c)
		},
		"down": func(t *testing.T, c cluster) {
			c.Crash(2)
			remove(t, c)
			c.Run(2)
		},
		"partitioned": func(t *testing.T, c cluster) {
			c.Isolate("n3")
			remove(t, c)
			time.Sleep(5 * time.Second)
			synctest.Wait()
			// Reconnect n3 only to a follower, which is enough for n3 to learn of its removal.
			c.Net.Heal("n3", "n2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP)
				mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
				removeN3(t, c)
				time.Sleep(4 * time.Second)
				term := statusOf(t, c.Server(0)).Term
				checkRemoved(t, c)
				time.Sleep(5 * time.Second)
				if s := statusOf(t, c.Server(0)); s.Term != term || len(s.Nodes) != 2 {
					t.Errorf("the cluster has term %d and %d nodes, want %d and 2", s.Term, len(s.Nodes), term)
				}
			})
		})
	}
}

// checkRemoved checks every interface of n3, which was removed.
func checkRemoved(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	if s := statusOf(t, c.Server(2)); !strings.HasPrefix(s.Removed, removedText) {
		t.Errorf("Status.Removed = %q, want the removal message", s.Removed)
	}
	_, err := c.Server(2).Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n2"})
	wantError(t, "a cluster command", err, removedText)
	_, err = c.Server(2).Health(t.Context())
	wantError(t, "a health request", err, removedText)
	for _, path := range []string{"/ready", "/v1/cluster", "/v1/locks", "/v1/top"} {
		wantRemovedResponse(t, c, http.MethodGet, path, "")
	}

	// The clients below connect to the removed node first, and must fail over to a member.
	lease, err := newAppClient(t, c, c.Endpoints()[2]).TryLease(t.Context(), "new", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // every member applies the grant
	synctest.Wait()
	got, err := newAppClient(t, c, c.Endpoints()[2], c.Endpoints()[1]).Get(t.Context(), "new", client.Stale())
	if err != nil || len(got.Holders) != 1 || got.Holders[0].Token != lease.Ref().Token {
		t.Errorf("stale read = %+v, %v; want the lease that was granted after the removal", got, err)
	}
}

// A node that has not detected its removal yet still forwards commands to the leader. The leader
// must reject them.
func TestLeaderRejectsCommandsOfRemovedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
		mustExecute(t, c.Server(0), lockd.CommandDemote, "n3")
		mustExecute(t, c.Server(0), lockd.CommandRemove, "n3")
		if leader := statusOf(t, c.Server(2)).Leader; leader != "n1" {
			t.Fatalf("the leader of n3 is %q, want n1", leader)
		}
		_, err := c.Server(2).Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n2"})
		wantError(t, "a cluster command", err, removedText)
		_, err = c.Server(2).Health(t.Context())
		wantError(t, "a health request", err, removedText)
		if nodes := statusOf(t, c.Server(0)).Nodes; len(nodes) != 2 {
			t.Errorf("members = %+v, want n1 and n2", nodes)
		}
	})
}

func TestRemovalEndsHTTPWaitsAndWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP)
		lock, err := newAppClient(t, c, c.Endpoints()[2]).Lock(t.Context(), "held")
		if err != nil {
			t.Fatal(err)
		}
		watch, err := requestN3(t, c, http.MethodGet, "/v1/watch?prefix=h", "")
		if err != nil || watch.StatusCode != http.StatusOK {
			t.Fatalf("watch: %+v, %v", watch, err)
		}
		defer func() { _ = watch.Body.Close() }()
		events := watch.Body
		ended := make(chan struct{}, 2)
		go func() {
			_, _ = io.Copy(io.Discard, events)
			ended <- struct{}{}
		}()
		go func() {
			wantRemovedResponse(t, c, http.MethodPost, "/v1/locks/held", `{"ttl":"1m","wait":"1h"}`)
			ended <- struct{}{}
		}()
		time.Sleep(time.Second)
		mustExecute(t, c.Server(0), lockd.CommandRemove, "n3")
		time.Sleep(3 * time.Second)
		if len(ended) != 2 {
			t.Errorf("%d of 2 requests have ended, want both", len(ended))
		}
		time.Sleep(time.Minute)
		if err := lock.Unlock(t.Context()); err != nil {
			t.Errorf("Unlock after the removal = %v, want the client to fail over", err)
		}
	})
}

func TestNodeWithoutQuorumIsNotRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		c.Crash(0)
		c.Crash(1)
		time.Sleep(10 * time.Second)
		if s := statusOf(t, c.Server(2)); s.Removed != "" {
			t.Errorf("Status.Removed = %q, want it empty", s.Removed)
		}
	})
}

func TestKeyRotationExcludesRemovedNode(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap(func(c *lockd.Config) { c.GossipKey = strings.Repeat("A", 43) + "=" })
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandRemove, "n3")
		time.Sleep(4 * time.Second)
		install := lockd.KeyCommand{Kind: lockd.KeyInstall, Key: strings.Repeat("B", 42) + "A="}
		wantError(t, "a rotation on the removed node", sim.Nodes[2].RotateKeys(t.Context(), install),
			removedText)
		if err := sim.Nodes[0].RotateKeys(t.Context(), install); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		members, err := sim.Nodes[0].GossipMembers()
		var keys []string
		for _, m := range members {
			keys = append(keys, fmt.Sprint(m.Name, ":", len(m.Keys)))
		}
		if want := []string{"n1:2", "n2:2", "n3:1"}; err != nil || !slices.Equal(keys, want) {
			t.Errorf("keys per node = %v, %v; want %v", keys, err, want)
		}
	})
}

// A removed node restarts with its old data directory. All other members that the directory lists
// have been removed too, so the node can find the cluster only via gossip.
func TestReplacedNodeDetectsRemovalViaGossip(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		first := sim.add(bootstrapExpect(1))
		oldNode := sim.add(func(c *lockd.Config) { c.NonVoter = true })
		first.Start()
		oldNode.Start()
		sim.awaitMembers("n1 (n2)", first, oldNode)
		oldNode.Crash()
		mustExecute(t, first.Server, lockd.CommandRemove, "n2")
		replacement := sim.add(func(c *lockd.Config) { c.Name = "n2" })
		replacement.Start()
		sim.awaitMembers("n1 n2", first, replacement)
		mustExecute(t, first.Server, lockd.CommandRemove, "n1")
		sim.awaitMembers("n2", replacement)
		first.Crash()

		oldNode.Config.Join = []string{hostIP(2)}
		oldNode.Start()
		time.Sleep(10 * time.Second)
		if s := sim.status(oldNode); s.Removed == "" {
			t.Errorf("the old node does not report its removal: %+v", s)
		}
		if s := sim.status(replacement); s.Role != "leader" || len(s.Nodes) != 1 {
			t.Errorf("the replacement is not the only member: %+v", s)
		}
	})
}

// startWithSpareLearner starts three voters and the learner n4, and returns the ID of n3.
func startWithSpareLearner(t *testing.T, sim *simCluster) (n3ID string) {
	t.Helper()
	sim.bootstrap()
	mustExecute(t, sim.Nodes[0].Server, lockd.CommandTransfer, "n1")
	n3ID = sim.status(sim.Nodes[2]).ID
	sim.add(func(c *lockd.Config) { c.NonVoter = true }).Start()
	sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes[0])
	return n3ID
}

func TestPromotionDemotesDeadVoter(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		n3ID := startWithSpareLearner(t, sim)
		sim.Nodes[2].Crash()
		time.Sleep(2 * time.Second)
		result := mustExecute(t, sim.Nodes[1].Server, lockd.CommandPromote, "n4")
		if !strings.Contains(result, "remove "+n3ID) {
			t.Errorf("result = %q, want the command that removes n3", result)
		}
		if members := sim.members(sim.Nodes[0]); members != "n1 n2 (n3) n4" {
			t.Errorf("members = %s, want n3 demoted", members)
		}
		result = mustExecute(t, sim.Nodes[0].Server, lockd.CommandRemove, "n3")
		if strings.Contains(result, "Warning") {
			t.Errorf("removing the dead learner: got %q, want no warning", result)
		}
		result = mustExecute(t, sim.Nodes[0].Server, lockd.CommandDemote, "n4")
		if !strings.Contains(result, "from 1 to 0") {
			t.Errorf("demoting one of three voters: %q, want a warning", result)
		}
	})
}

func TestDeadLearnerIsNotPromoted(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		startWithSpareLearner(t, sim)
		sim.Nodes[3].Crash()
		time.Sleep(2 * time.Second)
		_, err := sim.Nodes[0].Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandPromote, Node: "n4"})
		wantError(t, "promoting a dead learner", err, membership.ErrQuorum.Error(), "n4 is unreachable")
	})
}

// A removed node must report a request as not executed. Otherwise the client would assume that its
// Break might have been applied. When the retry on the next node returned "not held", the client
// would then wrongly report success.
func TestRemovedNodeReportsRequestAsNotExecuted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		mustExecute(t, c.Server(0), lockd.CommandRemove, "n3")
		time.Sleep(4 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := newAppClient(t, c, c.Endpoints()[2]).Break(ctx, "free", 1, client.BreakOptions{})
		if !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("Break of a free lock = %v, want ErrNotHeld", err)
		}
	})
}

// A new leader can overwrite an uncommitted Raft configuration with a different one at the same log
// index. Nodes must detect the change although the index stays the same.
func TestUncommittedRemovalIsOverwrittenAtSameIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 5)
		mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
		mustExecute(t, c.Server(0), lockd.CommandDemote, "n4")
		mustExecute(t, c.Server(0), lockd.CommandDemote, "n5")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		clientAt := func(node int) *client.Client {
			host := fmt.Sprint("app", node)
			c.Isolate(host)
			c.Net.Heal(host, c.Name(node))
			return testcluster.NewClient(t,
				client.Config{Endpoints: c.Endpoints()[node : node+1], Dial: c.Net.Host(host).Dial})
		}
		appendEntry := func(ctx context.Context, cl *client.Client) error {
			return cl.Break(ctx, "free", 1, client.BreakOptions{})
		}
		first, second := clientAt(0), clientAt(1)
		_ = appendEntry(ctx, first) // opens the connection
		time.Sleep(time.Second)

		// The isolated leader appends some entries and the removal of n4.
		const entries = 8
		lastIndex := statusOf(t, c.Server(0)).Commit + entries
		c.Isolate("n1")
		shortCtx, stop := context.WithTimeout(ctx, 100*time.Millisecond)
		defer stop()
		for range entries {
			go func() { _ = appendEntry(shortCtx, first) }()
		}
		time.Sleep(50 * time.Millisecond)
		// Force skips the poll of the members, which would outlast shortCtx.
		_, _ = c.Server(0).Execute(shortCtx, lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n4", Force: true})

		// The next leader appends the same number of entries, and then the removal of n5.
		time.Sleep(3 * time.Second)
		mustExecute(t, c.Server(1), lockd.CommandTransfer, "n2")
		time.Sleep(100 * time.Millisecond)
		for statusOf(t, c.Server(1)).Commit < lastIndex && ctx.Err() == nil {
			_ = appendEntry(ctx, second)
		}
		mustExecute(t, c.Server(1), lockd.CommandRemove, "n5")
		if index := statusOf(t, c.Server(1)).Commit; index != lastIndex+1 {
			t.Fatalf("the second removal has index %d, want %d", index, lastIndex+1)
		}

		// Drop the delayed append messages, so that a single message replaces the log.
		c.Net.Reset("n1")
		c.Reconnect("n1")
		time.Sleep(3 * time.Second)
		mustExecute(t, c.Server(1), lockd.CommandTransfer, "n1")
		if err := appendEntry(ctx, clientAt(3)); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("a request through n4 = %v, want ErrNotHeld from the leader", err)
		}
	})
}
