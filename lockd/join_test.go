package lockd_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// seededWith returns an option that makes node i the only seed. A node that is its own seed
// discovers no other nodes.
func seededWith(i int) func(*lockd.Config) {
	return func(c *lockd.Config) { c.Join = []string{hostIP(i)} }
}

// joinAt calls Join on n with the gossip address of node i.
func (sim *simCluster) joinAt(n *testcluster.Node, i int) (string, error) {
	sim.t.Helper()
	ctx, cancel := context.WithTimeout(sim.t.Context(), 30*time.Second)
	defer cancel()
	return n.Join(ctx, hostIP(i)+":7402")
}

func wantError(t *testing.T, op string, err error, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if err == nil || !strings.Contains(err.Error(), p) {
			t.Errorf("%s: got error %v, want it to contain %q", op, err, p)
		}
	}
}

// TestJoin checks that Join adds a waiting node to a cluster, and that it explains each failure.
func TestJoin(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for i := range 4 {
			sim.add(seededWith(i)).Start()
		}
		time.Sleep(3 * time.Second)
		first, second, joiner := sim.Nodes[0], sim.Nodes[1], sim.Nodes[2]
		_, err := sim.joinAt(second, 0)
		wantError(t, "seed without a cluster", err, "has no cluster either", "lockd cluster init")
		if err := first.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2", first, second) // n2 joins because the failed Join connected it to n1
		_, err = sim.joinAt(joiner, 8)
		wantError(t, "unreachable seed", err, "no node responded", hostIP(8)+":7402")
		_, err = sim.joinAt(joiner, 2)
		wantError(t, "own address", err, "this node itself")
		_, err = joiner.Join(t.Context(), "a b")
		wantError(t, "invalid address", err, "host:port")
		// Waits is the reason why the node has not joined a cluster.
		if s := sim.status(joiner); s.Cluster != "" || !strings.Contains(s.Waits, "no cluster was found") {
			t.Errorf("got status %+v, want a node that waits for a cluster", s)
		}
		result, err := sim.joinAt(joiner, 1)
		if err != nil || !strings.HasPrefix(result, "n3 is now a member of cluster "+sim.status(first).Cluster) {
			t.Fatalf("Join = %q, %v; want a new membership", result, err)
		}
		for i := range 2 {
			if result, err = sim.joinAt(joiner, i); err != nil ||
				result != "n3 is already a member of cluster "+sim.status(first).Cluster {
				t.Errorf("repeated Join = %q, %v; want an existing membership", result, err)
			}
		}
		sim.awaitMembers("n1 n2 n3", first, second, joiner)

		otherClusterNode := sim.Nodes[3]
		if err := otherClusterNode.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // gossip announces the new cluster shortly after Init returns
		_, err = sim.joinAt(joiner, 3)
		wantError(t, "seed in another cluster", err, "belongs to cluster", sim.status(first).Cluster,
			sim.status(otherClusterNode).Cluster)
		if _, err := first.Execute(t.Context(),
			lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n3"}); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2", first, second)
		time.Sleep(time.Second) // wait for the next autopilot iteration
		_, err = sim.joinAt(joiner, 0)
		wantError(t, "removed node", err, "belongs to cluster "+sim.status(first).Cluster,
			"it was removed", "empty data directory")
	})
}

// TestJoinWaitsForHealthReport uses a slow disk, so that the leader lists the new member before it
// has acknowledged an entry. A member that needs much longer has still joined.
func TestJoinWaitsForHealthReport(t *testing.T) {
	for _, test := range []struct {
		syncDelay   time.Duration
		wantHealthy bool
	}{
		{400 * time.Millisecond, true},
		{5 * time.Second, false},
	} {
		t.Run(test.syncDelay.String(), func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				first, joiner := sim.add(seededWith(0)), sim.add(seededWith(1))
				first.Start()
				joiner.Start()
				time.Sleep(3 * time.Second)
				joiner.Config.Disk.SetSyncDelay(test.syncDelay)
				if err := first.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				if _, err := sim.joinAt(joiner, 0); err != nil {
					t.Fatal(err)
				}
				h, err := joiner.Health(t.Context())
				if err != nil || len(h.Servers) != 2 || (test.wantHealthy && !h.Servers[1].Fit) {
					t.Errorf("Health = %+v, %v; want two members, the second healthy: %v", h, err, test.wantHealthy)
				}
			})
		})
	}
}

// TestUnadmittedNodeReportsReason starts a node that the leader cannot reach at its advertised
// address.
func TestUnadmittedNodeReportsReason(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.add(bootstrapExpect(1)).Start()
		sim.awaitMembers("n1", sim.Nodes[0])
		unreachable := sim.add(seededWith(0), func(c *lockd.Config) { c.AdvertiseRaft = hostIP(8) + ":7401" })
		unreachable.Start()
		time.Sleep(5 * time.Second)
		_, err := unreachable.Health(t.Context())
		wantError(t, "unadmitted node", err, "has not been admitted yet", "reach its Raft port, "+hostIP(8)+":7401")
	})
}

// TestJoinRejectsMismatchedNodes covers nodes with a different gossip key or cluster name, and a
// node without gossip.
func TestJoinRejectsMismatchedNodes(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		key := strings.Repeat("A", 43) + "="
		sim.add(seededWith(0), func(c *lockd.Config) { c.GossipKey = key }).Start()
		sim.add(seededWith(1), func(c *lockd.Config) { c.GossipKey = "B" + key[1:] }).Start()
		sim.add(seededWith(2), func(c *lockd.Config) { c.GossipKey, c.ClusterName = key, "other" }).Start()
		sim.add(seededWith(3)).Start()
		sim.add(seededWith(4),
			func(c *lockd.Config) { c.InitialCluster, c.Join, c.ListenGossip = nil, nil, lockd.Off }).Start()
		time.Sleep(3 * time.Second)
		if err := sim.Nodes[0].Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i, want := range map[int]string{
			1: "different gossip key", 2: `cluster name "other"`, 3: "no gossip key", 4: "gossip is disabled",
		} {
			_, err := sim.joinAt(sim.Nodes[i], 0)
			wantError(t, sim.Nodes[i].Config.Name, err, want)
		}
		sim.awaitMembers("n1", sim.Nodes[0])
	})
}
