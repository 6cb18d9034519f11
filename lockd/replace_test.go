package lockd_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
			sim.run(sim.add(topology, func(c *lockd.Config) {
				if c.Join != nil {
					c.Join = []string{hostIP(0), hostIP(1), hostIP(2)}
				}
			}))
		}
		sim.awaitMembers("n1 n2 n3", sim.nodes...)
		time.Sleep(5 * time.Second)
		f(t, sim)
	})
}

// wipe crashes a node and starts it with an empty disk.
func (sim *simCluster) wipe(n *simNode) {
	n.crash()
	n.config.Disk = &lockd.MemoryDisk{}
	sim.run(n)
}

func (sim *simCluster) execute(via *simNode, kind lockd.CommandKind, node string) {
	sim.t.Helper()
	if _, err := via.server.Execute(sim.t.Context(), lockd.ClusterCommand{Kind: kind, Node: node}); err != nil {
		sim.t.Fatal(err)
	}
}

// wantWaiting checks that a node still has no cluster after 20 seconds, and that its status gives
// the expected reason for not joining.
func (sim *simCluster) wantWaiting(n *simNode, reason string) {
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
func (sim *simCluster) wantExit(n *simNode, text string) error {
	sim.t.Helper()
	select {
	case err := <-n.runErr:
		n.stop()
		n.stop = nil
		if err == nil || !strings.Contains(err.Error(), text) {
			sim.t.Fatalf("%s stopped with %v, want an error containing %q", n.config.Name, err, text)
		}
		return err
	case <-time.After(20 * time.Second):
		sim.t.Fatalf("%s is still running in cluster %q, want it to exit", n.config.Name, sim.status(n).Cluster)
		return nil
	}
}

func TestWipedNodesRejoinUnderSameName(t *testing.T) {
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(t *testing.T, sim *simCluster) {
				cluster := sim.clusters()
				for _, n := range sim.nodes {
					sim.wipe(n)
					time.Sleep(7 * time.Second)
					sim.wipe(n) // the second wipe occurs while the node is a learner
					sim.awaitMembers("n1 n2 n3", sim.nodes...)
					n.crash()
					sim.run(n)
					sim.awaitMembers("n1 n2 n3", sim.nodes...)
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
				sim.nodes[2].crash()
				newNode := sim.add(test.newNodeOption)
				sim.run(newNode)
				sim.awaitMembers("n1 n2 (n3) n4", sim.nodes[:2]...)
				sim.execute(newNode, lockd.CommandRemove, "n3")
				sim.awaitMembers("n1 n2 n4", sim.nodes[0], sim.nodes[1], newNode)
			})
		})
	}
}

func TestInitialClusterMayGrowAfterBootstrap(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(_ *testing.T, sim *simCluster) {
		sim.run(sim.add(staticCluster(4), func(c *lockd.Config) { c.NonVoter = true }))
		time.Sleep(30 * time.Second)
		sim.nodes[0].crash()
		staticCluster(4)(&sim.nodes[0].config)
		sim.run(sim.nodes[0])
		sim.awaitMembers("n1 n2 n3 (n4)", sim.nodes...)
	})
}

func TestRunningMemberIsNotReplaced(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(_ *testing.T, sim *simCluster) {
		duplicate := sim.add(staticCluster(3),
			func(c *lockd.Config) { c.Name, c.InitialCluster[2].Raft = "n3", c.ListenRaft })
		originalID := sim.status(sim.nodes[2]).ID
		sim.run(duplicate)
		time.Sleep(time.Minute)
		if nodes := sim.status(sim.nodes[0]).Nodes; len(nodes) != 3 ||
			!slices.ContainsFunc(nodes, func(n lockd.NodeState) bool { return n.ID == originalID }) {
			sim.t.Fatalf("members = %+v, want the original three", nodes)
		}
		sim.nodes[2].crash()
		sim.awaitMembers("n1 n2 n3", sim.nodes[0], sim.nodes[1], duplicate)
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
			sim.run(sim.add(withListAndGossip))
		}
		sim.awaitMembers("n1 n2 n3", sim.nodes...)
		newNode := sim.add()
		sim.run(newNode)
		sim.awaitMembers("n1 n2 n3 n4", sim.nodes...)
		sim.execute(newNode, lockd.CommandTransfer, "n4")
		for _, n := range sim.nodes[:3] {
			sim.execute(newNode, lockd.CommandRemove, n.config.Name)
			n.crash()
		}
		for _, n := range sim.nodes[:3] {
			sim.wipe(n)
		}
		sim.awaitMembers("n1 n2 n3 n4", sim.nodes...)
	})
}

func TestWipedNodesWaitWhileClusterHasNoLeader(t *testing.T) {
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(t *testing.T, sim *simCluster) {
				oldCluster := sim.clusters()[0]
				sim.nodes[0].crash()
				sim.nodes[1].crash()
				time.Sleep(5 * time.Second)
				sim.wipe(sim.nodes[0])
				sim.wipe(sim.nodes[1])
				sim.wantWaiting(sim.nodes[0], "start a majority")
				for _, n := range sim.nodes {
					n.crash()
				}
				for _, n := range sim.nodes {
					sim.wipe(n)
				}
				sim.awaitMembers("n1 n2 n3", sim.nodes...)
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
				n := sim.nodes[2]
				n.crash()
				staticCluster(0)(&n.config)
				n.config.Ready = func(lockd.Addresses) {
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
				sim.execute(sim.nodes[0], lockd.CommandRemove, "n3")
				sim.run(n)
				_ = sim.wantExit(n, "waiting to join")
				n.config.Ready = nil
				staticCluster(3)(&n.config)
				sim.run(n)
				sim.awaitMembers("n1 n2 n3", sim.nodes...)
			})
		})
	}
}

// wipeWhilePartitioned isolates node i from the other nodes and restarts it with an empty disk. It
// heals the partition after the duration d, and then returns.
func (sim *simCluster) wipeWhilePartitioned(i int, d time.Duration) {
	for j := range sim.nodes {
		if j != i {
			sim.net.Cut(hostIP(i), hostIP(j))
			defer sim.net.Heal(hostIP(i), hostIP(j))
		}
	}
	sim.wipe(sim.nodes[i])
	time.Sleep(d)
	synctest.Wait()
}

// A wiped node forms its own cluster during a partition of two minutes. By then it may hold
// important data, so it must report the conflict with the original cluster instead of exiting.
func TestLongPartitionedNodeReportsClusterConflict(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		n, cluster := sim.nodes[2], sim.clusters()[0]
		n.crash()
		staticCluster(0)(&n.config)
		sim.wipeWhilePartitioned(2, 2*time.Minute)
		time.Sleep(20 * time.Second)
		if got := sim.status(n).Conflict; !strings.Contains(got, cluster) {
			t.Errorf("conflict = %q, want cluster %s", got, cluster)
		}
		sim.execute(sim.nodes[0], lockd.CommandRemove, "n3")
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
			sim.run(n)
			sim.wantWaiting(n, "gossip key")
			n.crash()
			gossipKey(1)(&n.config)
			n.config.Join = []string{hostIP(0) + ":7401"}
			sim.run(n)
			sim.awaitMembers("n1 n2 n3 n4", sim.nodes...)
		})
}

func TestEnablingGossipKeyDoesNotEvictVoter(t *testing.T) {
	withDeclaredSize := func(c *lockd.Config) {
		c.BootstrapExpect, c.DeclaredSize, c.ReplaceAfter = 3, 3, 10*time.Second
	}
	withThreeNodes(t, withDeclaredSize, func(t *testing.T, sim *simCluster) {
		sim.execute(sim.nodes[0], lockd.CommandTransfer, "n1")
		sim.run(sim.add(withDeclaredSize))
		sim.awaitMembers("n1 n2 n3 (n4)", sim.nodes...)
		n := sim.nodes[2]
		n.stop() // a graceful stop also leaves gossip
		if err := <-n.runErr; err != nil && !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		gossipKey(1)(&n.config)
		sim.run(n)
		time.Sleep(time.Minute)
		sim.awaitMembers("n1 n2 n3 (n4)", sim.nodes...)
		if h, err := n.server.Health(t.Context()); err != nil || h.Healthy != 3 {
			t.Errorf("health = %+v, %v; want 3 healthy voters", h, err)
		}
	})
}

func TestJoinAcceptsARaftAddress(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		n := sim.add(func(c *lockd.Config) { c.Join = []string{hostIP(9)} })
		sim.run(n)
		sim.wantWaiting(n, "no cluster was found")
		if _, err := n.server.Join(t.Context(), hostIP(0)+":7401"); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3 n4", sim.nodes...)
	})
}
