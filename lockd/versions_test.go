package lockd_test

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
		pinnedNode.Crash()
		wantBlockedBy("n3: not responding", sim.Nodes[:2]...)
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
