package lockd_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
)

// blockDial returns an option that makes dials to address hang while enabled is set.
func blockDial(address string, enabled *atomic.Bool) func(*lockd.Config) {
	return func(c *lockd.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, dialed string) (net.Conn, error) {
			if dialed == address && enabled.Load() {
				<-ctx.Done()
				return nil, context.Cause(ctx)
			}
			return dial(ctx, dialed)
		}
	}
}

// A participant that was down when its bootstrap was aborted must join the cluster that was created
// afterward.
func TestAbortedBootstrapReleasesParticipant(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		var blockThird, blockCoordinator atomic.Bool
		coordinator := sim.add(blockDial(hostIP(2)+":7401", &blockThird))
		participant := sim.add(blockDial(hostIP(0)+":7401", &blockCoordinator))
		third := sim.add()
		for _, n := range sim.Nodes {
			n.Start()
		}
		time.Sleep(5 * time.Second)
		blockThird.Store(true)
		if err := coordinator.Init(t.Context()); err == nil ||
			!strings.Contains(err.Error(), "requires every node") {
			t.Fatalf("Init with an unreachable node: got %v, want an error that all nodes are required", err)
		}
		participant.Crash()
		blockThird.Store(false)
		time.Sleep(15 * time.Second) // until gossip detects the crash
		if err := coordinator.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n3", coordinator, third)
		blockCoordinator.Store(true) // n2 discovers the cluster before it can query the coordinator
		participant.Start()
		time.Sleep(10 * time.Second)
		blockCoordinator.Store(false)
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}

// A coordinator that crashes during a bootstrap and restarts at another address must still release
// the participants.
func TestCoordinatorChangesAddress(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		var blockThird atomic.Bool
		coordinator := sim.add(blockDial(hostIP(2)+":7401", &blockThird))
		sim.add()
		sim.add()
		for _, n := range sim.Nodes {
			n.Start()
		}
		time.Sleep(5 * time.Second)
		blockThird.Store(true)
		initErr := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { initErr <- coordinator.Init(ctx) }()
		time.Sleep(500 * time.Millisecond) // n2 is prepared, n3 is not
		coordinator.Crash()
		cancel()
		if err := <-initErr; err == nil {
			t.Fatal("Init succeeded on a crashed node, want an error")
		}
		blockThird.Store(false)
		coordinator.Config.ListenRaft = hostIP(0) + ":7501"
		// Restart the coordinator several times. Only at the first restart does its disk still
		// record the interrupted bootstrap.
		for range 2 {
			coordinator.Start()
			time.Sleep(5 * time.Second)
			coordinator.Crash()
		}
		coordinator.Start()
		time.Sleep(15 * time.Second)
		if err := coordinator.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}

// A node that has just started has not discovered any other node yet. An Init at that moment must
// not create a second cluster.
func TestInitWaitsForSeeds(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.add().Start()
		time.Sleep(5 * time.Second)
		if err := sim.Nodes[0].Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1", sim.Nodes...)
		sim.Net.Delay(hostIP(0), hostIP(1), 100*time.Millisecond)
		newNode := sim.add()
		newNode.Start()
		synctest.Wait() // the first request to a seed is now in flight
		if err := newNode.Init(t.Context()); err == nil ||
			!strings.Contains(err.Error(), "already belongs to a cluster") {
			t.Errorf("Init on a new node: got %v, want an error that the cluster exists", err)
		}
		sim.awaitMembers("n1 n2", sim.Nodes...)
	})
}

// Gossip is unreliable, so a participant must not depend on it for the result of its bootstrap.
func TestParticipantJoinsWithoutGossip(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		blocked := make([]atomic.Bool, 3)
		for i := range blocked {
			sim.add(blockableGossip(blocked, i)).Start()
		}
		time.Sleep(2 * time.Minute) // full exchanges make every node a participant
		for i := range blocked {
			blocked[i].Store(true)
		}
		if err := sim.Nodes[0].Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}
