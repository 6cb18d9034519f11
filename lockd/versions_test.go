package lockd_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func TestNewClusterIsReadyAtItsNewestVersion(t *testing.T) {
	for method, option := range map[string]func(*lockd.Config){
		"init":             func(*lockd.Config) {},
		"bootstrap-expect": bootstrapExpect(3),
		"initial-cluster": func(c *lockd.Config) {
			c.Join, c.ListenGossip = nil, ""
			for i, name := range []string{"n1", "n2", "n3"} {
				c.InitialCluster = append(c.InitialCluster, lockd.Member{Name: name, Raft: hostIP(i) + ":7401"})
			}
		},
	} {
		withSimCluster(t, func(t *testing.T, sim *simCluster) {
			var probes sync.WaitGroup
			defer probes.Wait()
			for i := range 3 {
				sim.Net.Delay(hostIP(i), hostIP((i+1)%3), 20*time.Millisecond)
				n := sim.add(option)
				n.Start()
				probes.Go(func() { wantReadyAtVersion(t, method, n, locktable.MaxVersion) })
			}
			if method == "init" {
				time.Sleep(5 * time.Second)
				if err := sim.Nodes[0].Init(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// wantReadyAtVersion checks the cluster version of a node at the moment that it becomes ready.
func wantReadyAtVersion(t *testing.T, situation string, n *testcluster.Node, want uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	for n.CheckReady(ctx) != nil {
		if !sleep.For(ctx, 10*time.Millisecond) {
			t.Errorf("%s: %s is not ready", situation, n.Config.Name)
			return
		}
	}
	if s, err := n.Status(ctx); err != nil || s.ClusterVersion != want {
		t.Errorf("%s: %s is ready at version %d (error %v), want %d", situation, s.Node, s.ClusterVersion, err, want)
	}
}

// TestNewNodeKeepsReleaseOptions sends a release to a node that has yet to receive the state of its
// cluster.
func TestNewNodeKeepsReleaseOptions(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap()
		direct := connect(t, sim.Net.Host("client").Dial, sim.Endpoints()[0])
		ref := direct.open(1, time.Minute)
		token := direct.acquire(ref, 1, "a", 0).Token

		n4, leader := sim.add(), hostIP(sim.MustLeader())
		sim.Net.BlockPort(leader, n4.Config.ListenRaft)
		n4.Start()
		time.Sleep(time.Second)
		lagging := connect(t, sim.Net.Host("client").Dial, n4.Config.ListenClient)
		sim.Net.UnblockPort(leader, n4.Config.ListenRaft)
		release := func(id uint64) wire.Message {
			return &wire.Release{
				ID: id, Request: wire.Request{Session: ref, Seq: 2, Acked: 1}, Name: "a", Token: token,
				Options: []wire.Option{{Tag: locktypes.TagOutcome, Number: uint64(locktypes.Failed), Droppable: true}},
			}
		}
		if m, err := lagging.roundTrip(release); err == nil { // the leader's snapshot ends the connection
			if f, ok := m.(*wire.Failure); ok && f.Code.RetryPolicy() != wire.RetryElsewhere {
				t.Errorf("got %+v, want a failure that clients retry on another node", f)
			}
		}
		n4.WaitReady()
		time.Sleep(time.Second) // the retry must not overtake a first attempt that the node has accepted
		connect(t, sim.Net.Host("client").Dial, n4.Config.ListenClient).mustRoundTrip(release)
		if got := direct.acquire(ref, 3, "a", 0).PreviousResult; got.Outcome != locktypes.Failed {
			t.Errorf("got the previous result %+v, want a failure", got)
		}
	})
}

func TestPinBelowMinVersionIsRejected(t *testing.T) {
	c := lockd.Config{Name: "n1", Memory: true, MaxClusterVersion: locktable.MinVersion}
	if err := c.Validate(); err != nil {
		t.Errorf("pin at %d: %v", c.MaxClusterVersion, err)
	}
	c.MaxClusterVersion--
	wantError(t, "Validate", c.Validate(), "remove the setting")
}
