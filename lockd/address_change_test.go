package lockd_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// awaitAddress waits until every node has a leader, has applied the same entries, and lists the
// named node at address.
func (sim *simCluster) awaitAddress(name, address string) {
	sim.t.Helper()
	sim.awaitAddressOn(sim.Nodes, name, address)
}

// awaitAddressOn is like awaitAddress, but checks only the given nodes.
func (sim *simCluster) awaitAddressOn(nodes []*testcluster.Node, name, address string) {
	sim.t.Helper()
	var problems string
	for range 300 {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		problems = ""
		var applied []uint64
		for _, n := range nodes {
			s := sim.status(n)
			applied = append(applied, s.Applied)
			for _, member := range s.Nodes {
				if member.Name == name && member.Raft != address || s.Leader == "" || applied[0] != s.Applied {
					problems += fmt.Sprintf("%s (leader %q, applied %d) lists %s at %s\n",
						n.Config.Name, s.Leader, s.Applied, member.Name, member.Raft)
				}
			}
		}
		if problems == "" {
			return
		}
	}
	sim.t.Fatalf("timed out waiting for all nodes to list %s at %s:\n%s", name, address, problems)
}

// TestRaftAddressChange restarts a follower and then the leader at new Raft addresses, and checks
// that the other nodes learn them, both with and without gossip.
func TestRaftAddressChange(t *testing.T) {
	withoutGossip := func(c *lockd.Config) {
		c.Join, c.ListenGossip = nil, lockd.Off
		for i := range 3 {
			c.InitialCluster = append(c.InitialCluster,
				lockd.Member{Name: fmt.Sprintf("n%d", i+1), Raft: hostIP(i) + ":7401"})
		}
	}
	for name, option := range map[string]func(c *lockd.Config){"gossip": bootstrapExpect(3), "static": withoutGossip} {
		t.Run(name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				for range 3 {
					sim.add(option).Start()
				}
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				move := func(n *testcluster.Node, host int) {
					t.Helper()
					n.Crash()
					n.Config.ListenRaft = hostIP(host) + ":7501"
					n.Config.AdvertiseRaft = n.Config.ListenRaft
					n.Start()
					time.Sleep(5 * time.Second)
					sim.awaitAddress(n.Config.Name, n.Config.ListenRaft)
					sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				}
				follower, leader := -1, -1
				for i, n := range sim.Nodes {
					if sim.status(n).Role == "leader" {
						leader = i
					} else {
						follower = i
					}
				}
				move(sim.Nodes[follower], follower)
				move(sim.Nodes[leader], leader)
				// The two moved nodes must form a quorum without the third node.
				sim.Nodes[3-follower-leader].Crash()
				time.Sleep(5 * time.Second)
				if s := sim.status(sim.Nodes[follower]); s.Leader == "" ||
					strings.HasPrefix(s.Leader, sim.Nodes[3-follower-leader].Config.Name) {
					t.Errorf("got leader %q, want one of the moved nodes", s.Leader)
				}
			})
		})
	}
}

// moveTo gives a stopped node the addresses of another host.
func (sim *simCluster) moveTo(n *testcluster.Node, host int) {
	c, to := &n.Config, testcluster.HostConfig(sim.Net, hostIP(host))
	c.Listen, c.ListenPacket, c.Dial = to.Listen, to.ListenPacket, to.Dial
	c.ListenClient, c.ListenRaft = to.ListenClient, to.ListenRaft
	if c.ListenGossip != "" {
		c.ListenGossip = hostIP(host) + ":7402"
	}
}

// wantServing checks that each node grants a lock, and reports the client addresses of all nodes.
func (sim *simCluster) wantServing(nodes ...*testcluster.Node) {
	sim.t.Helper()
	for _, n := range nodes {
		// The client can reach only this node, so a follower must forward the request.
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			return sim.Net.Host("client").Dial(ctx, n.Config.ListenClient)
		}
		cl := testcluster.NewClient(sim.t, client.Config{Endpoints: []string{n.Config.ListenClient}, Dial: dial})
		if _, err := cl.TryLease(sim.t.Context(), n.Config.Name, time.Minute); err != nil {
			sim.t.Fatalf("lock via %s: %v", n.Config.Name, err)
		}
		listed, err := cl.Nodes(sim.t.Context())
		for _, other := range nodes {
			isListed := slices.ContainsFunc(listed, func(l client.Node) bool {
				return l.Name == other.Config.Name && l.Address == other.Config.ListenClient
			})
			if !isListed {
				sim.t.Errorf("%s lists %v, %v; want %s at %s", n.Config.Name, listed, err,
					other.Config.Name, other.Config.ListenClient)
			}
		}
		if err := cl.Close(sim.t.Context()); err != nil {
			sim.t.Error(err)
		}
	}
}

// A cluster recovers without an operator if a majority of its nodes return with their data, and
// their settings name the new addresses.
func TestClusterRecoversAtNewAddresses(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const down = -1
	moves := map[string][]int{ // the new host of each node
		"two swap":          {0, 2, 1},
		"all rotate":        {1, 2, 0},
		"two move":          {0, 4, 5},
		"all move":          {3, 4, 5},
		"two move, one off": {down, 4, 5},
	}
	seeds := map[string]func(c *lockd.Config, hosts []int){
		"gossip seeds": func(c *lockd.Config, hosts []int) { c.Join = []string{hostIP(hosts[1]), hostIP(hosts[2])} },
		"Raft seed":    func(c *lockd.Config, hosts []int) { c.Join = []string{hostIP(hosts[2]) + ":7401"} },
		"list": func(c *lockd.Config, hosts []int) {
			staticCluster(3)(c)
			for i, host := range hosts {
				c.InitialCluster[i].Raft = hostIP(max(host, 0)) + ":7401"
			}
		},
	}
	for move, hosts := range moves {
		for seed, configure := range seeds {
			t.Run(move+"/"+seed, func(t *testing.T) {
				t.Parallel()
				topology := bootstrapExpect(3)
				if seed == "list" {
					topology = staticCluster(3)
				}
				withThreeNodes(t, topology, func(_ *testing.T, sim *simCluster) {
					var moved, running []*testcluster.Node
					for i, n := range sim.Nodes {
						if hosts[i] != i {
							n.Crash()
						}
						if hosts[i] != down {
							running = append(running, n)
						}
						if hosts[i] != i && hosts[i] != down {
							sim.moveTo(n, hosts[i])
							configure(&n.Config, hosts)
							moved = append(moved, n)
						}
					}
					for _, n := range moved {
						n.Start()
					}
					for _, n := range moved {
						sim.awaitAddressOn(running, n.Config.Name, n.Config.ListenRaft)
					}
					sim.wantServing(running...)
				})
			})
		}
	}
}

// Nodes verify the cluster's name in each other's certificates, so a move needs no new ones.
func TestClusterWithTLSRecoversAtNewAddresses(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap(newPKI(t).withMode(lockd.TLSRequire))
		sim.CrashAll()
		for i, n := range sim.Nodes {
			sim.moveTo(n, i+3)
			n.Config.Join = []string{hostIP(3)}
			n.Start()
		}
		for _, n := range sim.Nodes {
			sim.awaitAddress(n.Config.Name, n.Config.ListenRaft)
			n.WaitReady()
		}
	})
}

// The first node of a grown cluster moves while it is down. By then, the leader is a node that is
// not in its configuration.
func TestMovedNodeFindsALeaderThatJoinedLater(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		first := sim.add(staticCluster(0))
		first.Start()
		sim.add().Start()
		sim.add().Start()
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		first.Stop()
		sim.add().Start()
		sim.awaitMembers("(n1) n2 n3 n4", sim.Nodes[1:3]...)
		mustExecute(t, sim.Nodes[3].Server, lockd.CommandTransfer, "n4")
		sim.moveTo(first, 8)
		first.Config.Join, first.Config.ListenGossip = []string{hostIP(1)}, hostIP(8)+":7402"
		first.Start()
		sim.awaitAddress("n1", first.Config.ListenRaft)
	})
}
