package lockd_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// awaitAddress waits until every node has a leader, has applied the same entries, and lists the
// named node at address.
func (sim *simCluster) awaitAddress(name, address string) {
	sim.t.Helper()
	var problems string
	for range 300 {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		problems = ""
		var applied []uint64
		for _, n := range sim.Nodes {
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
