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

func withGossipKey(c *lockd.Config) { c.GossipKey = strings.Repeat("A", 43) + "=" }

func (sim *simCluster) installKey(via *testcluster.Node) error {
	install := lockd.KeyCommand{Kind: lockd.KeyInstall, Key: strings.Repeat("B", 42) + "A="}
	return via.RotateKeys(sim.t.Context(), install)
}

// wantKeys checks the number of gossip keys of each node, once any pending key has arrived.
func (sim *simCluster) wantKeys(want string) {
	sim.t.Helper()
	time.Sleep(5 * time.Second)
	synctest.Wait()
	var counts []int
	for _, n := range sim.Nodes {
		members, err := n.GossipMembers()
		if err != nil {
			sim.t.Fatal(err)
		}
		for _, m := range members {
			if m.Name == n.Config.Name {
				counts = append(counts, len(m.Keys))
			}
		}
	}
	if got := fmt.Sprint(counts); got != want {
		sim.t.Errorf("keys per node = %s, want %s", got, want)
	}
}

func TestKeyRotationOnLaggingNodeExcludesRemovedNode(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap(withGossipKey)
		sim.add(withGossipKey).Start()
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandTransfer, "n1")
		sim.Net.DelayOneWay(hostIP(0), hostIP(1), 200*time.Millisecond)
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandRemove, "n4")
		if err := sim.installKey(sim.Nodes[1]); err != nil {
			t.Fatal(err)
		}
		sim.wantKeys("[2 2 2 1]")
	})
}

// A node that is removed before it has received its admission still gossips as a joining node.
func TestKeyRotationExcludesJoiningNode(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap(withGossipKey)
		unreachable := sim.add(withGossipKey, func(c *lockd.Config) { c.AdvertiseRaft = hostIP(3) + ":1" })
		unreachable.Start()
		time.Sleep(10 * time.Second)
		wantError(t, "a rotation on the joining node", sim.installKey(unreachable), "not a member")
		if err := sim.installKey(sim.Nodes[0]); err != nil {
			t.Fatal(err)
		}
		sim.wantKeys("[2 2 2 1]")
	})
}
