package lockd_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// onDisk returns an option that applies topology and gives the node a data directory.
func onDisk(t *testing.T, topology func(*lockd.Config)) func(*lockd.Config) {
	return func(c *lockd.Config) {
		topology(c)
		c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(t.TempDir(), "data")
	}
}

// empty stops a node and empties its data directory as the manual describes.
func (sim *simCluster) empty(n *testcluster.Node) {
	sim.t.Helper()
	n.Crash()
	dir := n.Config.DataDir
	err := errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700),
		os.Rename(dir+".old", filepath.Join(dir, "before-1")))
	if err != nil {
		sim.t.Fatal(err)
	}
}

func TestEmptiedDirectoriesCreateAClusterOnlyOnRequest(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, onDisk(t, topology), func(t *testing.T, sim *simCluster) {
				for _, n := range sim.Nodes {
					sim.empty(n)
				}
				if err := os.RemoveAll(sim.Nodes[0].Config.DataDir); err != nil {
					t.Fatal(err)
				}
				for _, n := range sim.Nodes {
					n.Start()
				}
				sim.wantWaiting(sim.Nodes[1], "lockd cluster init")
				sim.Nodes[1].Crash()
				sim.Nodes[1].Start()
				sim.wantWaiting(sim.Nodes[1], "lockd cluster init")
				if got := sim.clusters(); len(got) > 0 {
					t.Fatalf("clusters = %v, want none", got)
				}
				if err := sim.Nodes[1].Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
			})
		})
	}
}

// A volume that is not mounted looks like a first start, and the node's clients may still hold locks.
func TestNodeOnANetworkCreatesAClusterOnlyOnRequest(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, listen := range map[string]func(*lockd.Config){
		"client port": func(c *lockd.Config) { c.ListenRaft = "127.0.0.1:7401" },
		"Raft port":   func(c *lockd.Config) { c.ListenClient = "127.0.0.1:7400" },
	} {
		t.Run(name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				n := sim.add(onDisk(t, staticCluster(0)), listen)
				for range 2 { // the first start leaves an identity in the directory
					n.Crash()
					n.Start()
					sim.wantWaiting(n, "is its volume mounted?")
				}
				cl := testcluster.NewClient(t,
					client.Config{Endpoints: []string{hostIP(0) + ":7400"}, Dial: sim.Net.Host("client").Dial})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := cl.TryLease(ctx, "job", time.Hour)
				wantError(t, "a lease before Init", err, "mount its volume", "lockd cluster init")
				if err := n.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				if _, err := cl.TryLease(t.Context(), "job", time.Hour); err != nil {
					t.Errorf("lease after Init: %v", err)
				}
				if err := cl.Close(t.Context()); err != nil {
					t.Error(err)
				}
				n.Crash()
				n.Start()
				sim.awaitMembers("n1", n)
			})
		})
	}
}

// The manual's command leaves an empty subdirectory on a new disk.
func TestEmptiedNewDisksCreateNoCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, onDisk(t, topology), func(t *testing.T, sim *simCluster) {
				sim.CrashAll()
				for _, n := range sim.Nodes {
					dir := n.Config.DataDir
					err := errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, "before-1"), 0o700))
					if err != nil {
						t.Fatal(err)
					}
					n.Start()
				}
				sim.wantWaiting(sim.Nodes[0], "lockd cluster init")
			})
		})
	}
}

func TestEmptiedDirectoriesJoinTheRestoredFirstMember(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withThreeNodes(t, onDisk(t, staticCluster(3)), func(_ *testing.T, sim *simCluster) {
		snapshot := sim.save()
		sim.Nodes[0].Crash()
		sim.empty(sim.Nodes[1])
		sim.empty(sim.Nodes[2])
		sim.restore(sim.Nodes[0], snapshot, sim.Nodes[0].Config.InitialCluster)
		for _, n := range sim.Nodes {
			n.Start()
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}

// restoreAddedNode adds n4, which no other node lists, stops all nodes, and restores n4 without
// starting it. The other nodes keep their data.
func (sim *simCluster) restoreAddedNode() *testcluster.Node {
	sim.t.Helper()
	added := sim.add()
	if sim.Nodes[0].Config.InitialCluster != nil {
		staticCluster(4)(&added.Config)
	}
	added.Start()
	sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
	snapshot := sim.save()
	sim.CrashAll()
	added.Config.Join = []string{hostIP(3)} // only the backup names the other nodes
	added.Config.InitialCluster, added.Config.ListenGossip = nil, hostIP(3)+":7402"
	sim.restore(added, snapshot, nil)
	return added
}

func TestFormerMembersJoinARestoredNodeThatTheyDoNotList(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(_ *testing.T, sim *simCluster) {
				restored := sim.restoreAddedNode()
				restored.Start()
				sim.awaitMembers("n4", restored)
				restored.Crash() // it must remember the former members
				restored.Start()
				time.Sleep(time.Minute)
				for _, n := range sim.Nodes[:3] {
					n.Config.Disk = &lockd.MemoryDisk{}
					n.Start()
				}
				sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
			})
		})
	}
}

// The empty nodes finish their search for a cluster before the restored node has created one.
func TestFormerMembersWaitForARestoredNodeThatIsStarting(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, topology, func(_ *testing.T, sim *simCluster) {
				restored := sim.restoreAddedNode()
				for _, n := range sim.Nodes[:3] {
					n.Config.Disk = &lockd.MemoryDisk{}
					n.Start()
				}
				time.Sleep(time.Second)
				restored.Start()
				sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
			})
		})
	}
}

func TestOutdatedListWaitsForARestoredNodeThatIsStarting(t *testing.T) {
	t.Parallel()
	withThreeNodes(t, staticCluster(3), func(_ *testing.T, sim *simCluster) {
		snapshot := sim.save()
		sim.CrashAll()
		renamed, restored, outdated := sim.Nodes[0], sim.Nodes[1], sim.Nodes[2]
		sim.restore(restored, snapshot, nil)
		renamed.Config.Name, renamed.Config.InitialCluster[0].Name = "m1", "m1"
		renamed.Config.Disk, outdated.Config.Disk = &lockd.MemoryDisk{}, &lockd.MemoryDisk{}
		for _, n := range []*testcluster.Node{restored, renamed, outdated} {
			n.Start()
			time.Sleep(100 * time.Millisecond)
		}
		sim.awaitMembers("m1 n2 n3", sim.Nodes...)
	})
}

func TestRestoredNodeReportsFormerMembersThatKeptTheirData(t *testing.T) {
	t.Parallel()
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		restored := sim.restoreAddedNode()
		restored.Start()
		sim.awaitMembers("n4", restored)
		// The old cluster cannot connect to the restored node, which must find it by itself.
		for _, n := range sim.Nodes[:3] {
			enabled := new(atomic.Bool)
			enabled.Store(true)
			blockDial(hostIP(3)+":7401", enabled)(&n.Config)
			n.Start()
		}
		time.Sleep(10 * time.Second)
		if got := sim.status(restored).Conflict; !strings.Contains(got, "former member") {
			t.Errorf("conflict = %q, want one that names a former member", got)
		}
	})
}

func TestBootstrapFileCreatesOneCluster(t *testing.T) {
	t.Parallel()
	issue := func(t *testing.T, c *lockd.Config, issued time.Time) {
		t.Helper()
		c.BootstrapFile = filepath.Join(t.TempDir(), "bootstrap")
		if err := os.WriteFile(c.BootstrapFile, bootstrap.NewPermit(3, issued), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	permitted := func(c *lockd.Config) { issue(t, c, time.Now()) }
	withThreeNodes(t, permitted, func(t *testing.T, sim *simCluster) {
		sim.CrashAll()
		for _, n := range sim.Nodes {
			n.Config.Disk = &lockd.MemoryDisk{}
			n.Start()
		}
		sim.wantWaiting(sim.Nodes[0], "lockd cluster init")

		sim.CrashAll()
		for _, n := range sim.Nodes {
			issue(t, &n.Config, time.Now().Add(-bootstrap.PermitLifetime-time.Second))
			n.Start()
		}
		sim.wantWaiting(sim.Nodes[0], "lockd cluster init")

		// A node that restarts before the cluster has formed still takes part.
		sim.CrashAll()
		for _, n := range sim.Nodes {
			permitted(&n.Config)
			n.Start()
			time.Sleep(time.Second)
			n.Crash()
		}
		for _, n := range sim.Nodes {
			n.Start()
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}

func TestStaticClusterSwitchesToJoin(t *testing.T) {
	t.Parallel()
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		cluster := sim.clusters()[0]
		for i, n := range sim.Nodes {
			n.Stop()
			n.Config.InitialCluster, n.Config.ListenGossip = nil, hostIP(i)+":7402"
			n.Config.Join = []string{hostIP(0), hostIP(1), hostIP(2)}
			n.Start()
			sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		}
		sim.wipe(sim.Nodes[0])
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		if got := sim.clusters(); len(got) != 1 || got[0] != cluster {
			t.Errorf("clusters = %v, want only %s", got, cluster)
		}
		sim.saveAndStop()
		for _, n := range sim.Nodes {
			n.Start()
		}
		sim.wantWaiting(sim.Nodes[0], "lockd cluster init")
	})
}

func TestFirstNodeOfAGrownClusterCreatesNoOtherCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		first := sim.add(onDisk(t, staticCluster(0)))
		first.Start()
		sim.wantWaiting(first, "lockd cluster init")
		if err := first.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1", first)
		restartWithJoin := func() {
			first.Stop()
			first.Config.Join, first.Config.ListenGossip = []string{hostIP(1)}, hostIP(0)+":7402"
			first.Start()
		}
		restartWithJoin()
		_ = sim.wantExit(first, "contains a single-node cluster")

		staticCluster(0)(&first.Config)
		first.Start()
		sim.add().Start()
		sim.add().Start()
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		restartWithJoin()
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)

		sim.CrashAll()
		sim.empty(first)
		staticCluster(0)(&first.Config)
		first.Start()
		sim.wantWaiting(first, "lockd cluster init")
		if err := first.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1", first)
	})
}

func TestEmptiedNodeCreatesNoClusterFromAListOfItself(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, firstStart := range map[string]int{"same list": 1, "list added later": 0} {
		t.Run(name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				n := sim.add(onDisk(t, staticCluster(1)))
				n.Start()
				sim.awaitMembers("n1", n)
				sim.empty(n)
				for _, listed := range []int{firstStart, 1} {
					staticCluster(listed)(&n.Config)
					n.Start()
					sim.wantWaiting(n, "lockd cluster init")
					n.Crash()
				}
				n.Start()
				sim.wantWaiting(n, "lockd cluster init")
				if err := n.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				sim.awaitMembers("n1", n)
				n.Crash()
				n.Start()
				sim.awaitMembers("n1", n)
			})
		})
	}
}
