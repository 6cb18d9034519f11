package lockd_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
		for _, n := range sim.nodes {
			s := sim.status(n)
			applied = append(applied, s.Applied)
			for _, member := range s.Nodes {
				if member.Name == name && member.Raft != address || s.Leader == "" || applied[0] != s.Applied {
					problems += fmt.Sprintf("%s (leader %q, applied %d) lists %s at %s\n",
						n.config.Name, s.Leader, s.Applied, member.Name, member.Raft)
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
					sim.run(sim.add(option))
				}
				sim.awaitMembers("n1 n2 n3", sim.nodes...)
				move := func(n *simNode, host int) {
					t.Helper()
					n.crash()
					n.config.ListenRaft = hostIP(host) + ":7501"
					n.config.AdvertiseRaft = n.config.ListenRaft
					sim.run(n)
					time.Sleep(5 * time.Second)
					sim.awaitAddress(n.config.Name, n.config.ListenRaft)
					sim.awaitMembers("n1 n2 n3", sim.nodes...)
				}
				follower, leader := -1, -1
				for i, n := range sim.nodes {
					if sim.status(n).Role == "leader" {
						leader = i
					} else {
						follower = i
					}
				}
				move(sim.nodes[follower], follower)
				move(sim.nodes[leader], leader)
				// The two moved nodes must form a quorum without the third node.
				sim.nodes[3-follower-leader].crash()
				time.Sleep(5 * time.Second)
				if s := sim.status(sim.nodes[follower]); s.Leader == "" ||
					strings.HasPrefix(s.Leader, sim.nodes[3-follower-leader].config.Name) {
					t.Errorf("got leader %q, want one of the moved nodes", s.Leader)
				}
			})
		})
	}
}
