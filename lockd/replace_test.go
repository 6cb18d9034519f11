package lockd_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// staticCluster returns an option that sets InitialCluster to the first n hosts and disables
// gossip.
func staticCluster(n int) func(*lockd.Config) {
	return func(c *lockd.Config) {
		c.Join, c.ListenGossip, c.InitialCluster = nil, "", nil
		for i := range n {
			c.InitialCluster = append(c.InitialCluster,
				lockd.Member{Name: fmt.Sprintf("n%d", i+1), Raft: hostIP(i) + ":7401"})
		}
	}
}

var topologies = map[string]func(*lockd.Config){"static": staticCluster(3), "gossip": bootstrapExpect(3)}

// withThreeNodes runs f against a running cluster of three nodes.
func withThreeNodes(t *testing.T, topology func(*lockd.Config), f func(t *testing.T, sim *simCluster)) {
	t.Helper()
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 3 {
			sim.add(topology, func(c *lockd.Config) {
				if c.Join != nil {
					c.Join = []string{hostIP(0), hostIP(1), hostIP(2)}
				}
			}).Start()
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		time.Sleep(5 * time.Second)
		f(t, sim)
	})
}

// wipe crashes a node and starts it with an empty disk.
func (sim *simCluster) wipe(n *testcluster.Node) {
	n.Crash()
	n.Config.Disk = &lockd.MemoryDisk{}
	n.Start()
}

// wantWaiting checks that a node still has no cluster after 20 seconds, and that its status gives
// the expected reason for not joining.
func (sim *simCluster) wantWaiting(n *testcluster.Node, reason string) {
	sim.t.Helper()
	time.Sleep(20 * time.Second)
	synctest.Wait()
	// Waits is the reason why the node has not joined a cluster.
	if s := sim.status(n); s.Cluster != "" || !strings.Contains(s.Waits, reason) {
		sim.t.Fatalf("%s: got cluster %q and reason %q, want no cluster and reason %q",
			s.Node, s.Cluster, s.Waits, reason)
	}
}

// wantExit checks that a node fails with an error that contains text, and returns the error.
func (sim *simCluster) wantExit(n *testcluster.Node, text string) error {
	sim.t.Helper()
	err := n.Wait(20 * time.Second)
	if !n.Exited() {
		sim.t.Fatalf("%s is still running in cluster %q, want it to exit", n.Config.Name, sim.status(n).Cluster)
	}
	if err == nil || !strings.Contains(err.Error(), text) {
		sim.t.Fatalf("%s stopped with %v, want an error containing %q", n.Config.Name, err, text)
	}
	return err
}

func TestWipedNodesRejoinUnderSameName(t *testing.T) {
	tier.Full(t)
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(t *testing.T, sim *simCluster) {
				cluster := sim.clusters()
				for _, n := range sim.Nodes {
					sim.wipe(n)
					time.Sleep(7 * time.Second)
					sim.wipe(n) // the second wipe occurs while the node is a learner
					sim.awaitMembers("n1 n2 n3", sim.Nodes...)
					n.Crash()
					n.Start()
					sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				}
				if got := sim.clusters(); !slices.Equal(got, cluster) {
					t.Errorf("clusters = %v, want %v", got, cluster)
				}
			})
		})
	}
}

func TestNewNodeReplacesDeadVoter(t *testing.T) {
	for name, test := range map[string]struct{ topology, newNodeOption func(*lockd.Config) }{
		"list":         {staticCluster(3), staticCluster(4)},
		"default port": {staticCluster(3), func(*lockd.Config) {}},
		"Raft port":    {staticCluster(3), func(c *lockd.Config) { c.Join = []string{hostIP(1) + ":7401"} }},
		"gossip":       {bootstrapExpect(3), bootstrapExpect(3)},
	} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, test.topology, func(_ *testing.T, sim *simCluster) {
				sim.Nodes[2].Crash()
				newNode := sim.add(test.newNodeOption)
				newNode.Start()
				sim.awaitMembers("n1 n2 (n3) n4", sim.Nodes[:2]...)
				mustExecute(sim.t, newNode.Server, lockd.CommandRemove, "n3")
				sim.awaitMembers("n1 n2 n4", sim.Nodes[0], sim.Nodes[1], newNode)
			})
		})
	}
}

func TestInitialClusterMayGrowAfterBootstrap(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(_ *testing.T, sim *simCluster) {
		sim.add(staticCluster(4), func(c *lockd.Config) { c.NonVoter = true }).Start()
		time.Sleep(30 * time.Second)
		sim.Nodes[0].Crash()
		staticCluster(4)(&sim.Nodes[0].Config)
		sim.Nodes[0].Start()
		sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes...)
	})
}

func TestRunningMemberIsNotReplaced(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(_ *testing.T, sim *simCluster) {
		duplicate := sim.add(staticCluster(3),
			func(c *lockd.Config) { c.Name, c.InitialCluster[2].Raft = "n3", c.ListenRaft })
		originalID := sim.status(sim.Nodes[2]).ID
		duplicate.Start()
		time.Sleep(time.Minute)
		if nodes := sim.status(sim.Nodes[0]).Nodes; len(nodes) != 3 ||
			!slices.ContainsFunc(nodes, func(n lockd.NodeState) bool { return n.ID == originalID }) {
			sim.t.Fatalf("members = %+v, want the original three", nodes)
		}
		sim.Nodes[2].Crash()
		sim.awaitMembers("n1 n2 n3", sim.Nodes[0], sim.Nodes[1], duplicate)
	})
}

// All nodes in InitialCluster are removed and wiped, which leaves only n4. They must rejoin the
// cluster of n4 instead of creating a new one.
func TestWipedInitialMembersRejoinCluster(t *testing.T) {
	withListAndGossip := func(c *lockd.Config) {
		staticCluster(3)(c)
		c.Join, c.ListenGossip = []string{hostIP(0), hostIP(3)}, strings.Replace(c.ListenRaft, ":7401", ":7402", 1)
	}
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 3 {
			sim.add(withListAndGossip).Start()
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		newNode := sim.add()
		newNode.Start()
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		mustExecute(sim.t, newNode.Server, lockd.CommandTransfer, "n4")
		for _, n := range sim.Nodes[:3] {
			mustExecute(sim.t, newNode.Server, lockd.CommandRemove, n.Config.Name)
			n.Crash()
		}
		for _, n := range sim.Nodes[:3] {
			sim.wipe(n)
		}
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
	})
}

func TestWipedNodesWaitWhileClusterHasNoLeader(t *testing.T) {
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(t *testing.T, sim *simCluster) {
				oldCluster := sim.clusters()[0]
				sim.Nodes[0].Crash()
				sim.Nodes[1].Crash()
				time.Sleep(5 * time.Second)
				sim.wipe(sim.Nodes[0])
				sim.wipe(sim.Nodes[1])
				sim.wantWaiting(sim.Nodes[0], "start a majority")
				for _, n := range sim.Nodes {
					n.Crash()
				}
				for _, n := range sim.Nodes {
					sim.wipe(n)
				}
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				if sim.clusters()[0] == oldCluster {
					t.Errorf("the new cluster has the old ID %s, want a new ID", oldCluster)
				}
			})
		})
	}
}

// A wiped node without seeds or InitialCluster would form its own single-node cluster. It must exit
// when it detects that the existing cluster expects a member at its address. If it is partitioned,
// it may become ready before it can detect that.
func TestWipedNodeWithoutSeedsExits(t *testing.T) {
	for name, partitioned := range map[string]bool{"connected": false, "partitioned": true} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
				n := sim.Nodes[2]
				n.Crash()
				staticCluster(0)(&n.Config)
				n.Config.Ready = func(lockd.Addresses) {
					if !partitioned {
						t.Error("node became ready, want it to exit")
					}
				}
				if partitioned {
					sim.wipeWhilePartitioned(2, 20*time.Second)
				} else {
					sim.wipe(n)
				}
				if err := sim.wantExit(n, "add --join"); !errors.Is(err, lockd.ErrWiped) {
					t.Errorf("error = %v, want ErrWiped", err)
				}
				mustExecute(sim.t, sim.Nodes[0].Server, lockd.CommandRemove, "n3")
				n.Start()
				_ = sim.wantExit(n, "can only join")
				n.Config.Ready = nil
				staticCluster(3)(&n.Config)
				n.Start()
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
			})
		})
	}
}

// wipeWhilePartitioned isolates node i from the other nodes and restarts it with an empty disk. It
// heals the partition after the duration d, and then returns.
func (sim *simCluster) wipeWhilePartitioned(i int, d time.Duration) {
	sim.Isolate(hostIP(i))
	defer sim.Reconnect(hostIP(i))
	sim.wipe(sim.Nodes[i])
	time.Sleep(d)
	synctest.Wait()
}

// A wiped node forms its own cluster during a partition of two minutes. By then it may hold
// important data, so it must report the conflict with the original cluster instead of exiting.
func TestLongPartitionedNodeReportsClusterConflict(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		n, cluster := sim.Nodes[2], sim.clusters()[0]
		n.Crash()
		staticCluster(0)(&n.Config)
		sim.wipeWhilePartitioned(2, 2*time.Minute)
		time.Sleep(20 * time.Second)
		if got := sim.status(n).Conflict; !strings.Contains(got, cluster) {
			t.Errorf("conflict = %q, want cluster %s", got, cluster)
		}
		mustExecute(sim.t, sim.Nodes[0].Server, lockd.CommandRemove, "n3")
		time.Sleep(20 * time.Second)
		if got := sim.status(n).Conflict; got != "" {
			t.Errorf("conflict after the removal = %q, want none", got)
		}
	})
}

func gossipKey(b byte) func(*lockd.Config) {
	return func(c *lockd.Config) { c.GossipKey = base64.StdEncoding.EncodeToString(slices.Repeat([]byte{b}, 32)) }
}

func TestRaftPortAdmissionRequiresTheGossipKey(t *testing.T) {
	withThreeNodes(t, func(c *lockd.Config) { bootstrapExpect(3)(c); gossipKey(1)(c) },
		func(_ *testing.T, sim *simCluster) {
			n := sim.add(gossipKey(2))
			n.Start()
			sim.wantWaiting(n, "gossip key")
			n.Crash()
			gossipKey(1)(&n.Config)
			n.Config.Join = []string{hostIP(0) + ":7401"}
			n.Start()
			sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		})
}

func TestEnablingGossipKeyDoesNotEvictVoter(t *testing.T) {
	withDeclaredSize := func(c *lockd.Config) {
		c.BootstrapExpect, c.DeclaredSize, c.ReplaceAfter = 3, 3, 10*time.Second
	}
	withThreeNodes(t, withDeclaredSize, func(t *testing.T, sim *simCluster) {
		mustExecute(sim.t, sim.Nodes[0].Server, lockd.CommandTransfer, "n1")
		sim.add(withDeclaredSize).Start()
		sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes...)
		n := sim.Nodes[2]
		n.Stop() // a graceful stop also leaves gossip
		gossipKey(1)(&n.Config)
		n.Start()
		time.Sleep(time.Minute)
		sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes...)
		if h, err := n.Health(t.Context()); err != nil || h.Healthy != 3 {
			t.Errorf("health = %+v, %v; want 3 healthy voters", h, err)
		}
	})
}

func TestJoinAcceptsARaftAddress(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		n := sim.add(func(c *lockd.Config) { c.Join = []string{hostIP(9)} })
		n.Start()
		sim.wantWaiting(n, "no cluster was found")
		if _, err := n.Join(t.Context(), hostIP(0)+":7401"); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
	})
}
