package lockd_test

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// awaitVersion waits until the nodes report the given cluster version.
func (sim *simCluster) awaitVersion(version uint64, nodes ...*testcluster.Node) {
	sim.t.Helper()
	for range 200 {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		reached := 0
		for _, n := range nodes {
			if sim.status(n).ClusterVersion == version {
				reached++
			}
		}
		if reached == len(nodes) {
			return
		}
	}
	for _, n := range nodes {
		s := sim.status(n)
		sim.t.Errorf("timed out: %s has version %d, held back by %q", n.Config.Name, s.ClusterVersion, s.HeldBackBy)
	}
	sim.t.FailNow()
}

// TestSingleNodeIsReadyAtItsNewestVersion checks that the first release on a new node keeps its
// outcome, which an older cluster version would drop.
func TestSingleNodeIsReadyAtItsNewestVersion(t *testing.T) {
	for _, limit := range []uint64{0, locktable.VersionBreak} {
		withSimCluster(t, func(t *testing.T, sim *simCluster) {
			n := sim.add(bootstrapExpect(1), func(c *lockd.Config) { c.MaxClusterVersion = limit })
			n.Start()
			n.WaitReady()
			if got, want := sim.status(n).ClusterVersion, cmp.Or(limit, locktable.MaxVersion); got != want {
				t.Errorf("cluster version = %d, want %d", got, want)
			}
		})
	}
}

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

// TestClusterVersionIsRaisedWhenAllSupportIt pins one of three nodes to the first cluster version,
// and then restarts it without the limit. The version must be raised only after the restart, and
// all nodes must report the blocking node until then.
func TestClusterVersionIsRaisedWhenAllSupportIt(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 2 {
			sim.add(bootstrapExpect(3)).Start()
		}
		pinnedNode := sim.add(bootstrapExpect(3),
			func(c *lockd.Config) { c.MaxClusterVersion = locktable.VersionFirst })
		pinnedNode.Start()
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		wantBlockedBy := func(reason string, nodes ...*testcluster.Node) {
			t.Helper()
			time.Sleep(20 * time.Second)
			for _, n := range nodes {
				s := sim.status(n)
				if s.ClusterVersion != locktable.VersionFirst || len(s.HeldBackBy) != 1 ||
					!strings.Contains(s.HeldBackBy[0], reason) {
					t.Errorf("%s has version %d, held back by %q; want the first version, held back by %q",
						n.Config.Name, s.ClusterVersion, s.HeldBackBy, reason)
				}
			}
		}
		wantBlockedBy("n3: configured to stay at cluster version 1", sim.Nodes...)
		wantReadyAtVersion(t, "old member", sim.Nodes[0], locktable.VersionFirst)
		pinnedNode.Crash()
		wantBlockedBy("n3: not responding", sim.Nodes[:2]...)
		sim.Crash(0)
		sim.Run(0)
		wantReadyAtVersion(t, "dead member", sim.Nodes[0], locktable.VersionFirst)
		pinnedNode.Config.MaxClusterVersion = 0
		pinnedNode.Start()
		sim.awaitVersion(locktable.MaxVersion, sim.Nodes...)
		for _, n := range sim.Nodes {
			if s := sim.status(n); len(s.HeldBackBy) > 0 {
				t.Errorf("%s: got HeldBackBy %q, want none", n.Config.Name, s.HeldBackBy)
			}
		}

		// MaxClusterVersion has no effect on a node that joins after the version was raised.
		newNode := sim.add(func(c *lockd.Config) { c.MaxClusterVersion = locktable.VersionFirst })
		newNode.Start()
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		sim.awaitVersion(locktable.MaxVersion, sim.Nodes...)
	})
}

// TestNewNodeKeepsReleaseOptions sends a release to a node that has yet to receive the entries that
// raised the cluster version.
func TestNewNodeKeepsReleaseOptions(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap()
		sim.WaitUpgraded()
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
