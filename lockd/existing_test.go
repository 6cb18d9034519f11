package lockd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// save saves a snapshot and returns its path.
func (sim *simCluster) save() string {
	sim.t.Helper()
	file, err := os.Create(filepath.Join(sim.t.TempDir(), "lockd.snap"))
	if err != nil {
		sim.t.Fatal(err)
	}
	if err := errors.Join(sim.Nodes[0].SaveSnapshot(sim.t.Context(), file), file.Close()); err != nil {
		sim.t.Fatal(err)
	}
	return file.Name()
}

// saveAndStop is like save, but also crashes all nodes and wipes their disks.
func (sim *simCluster) saveAndStop() string {
	sim.t.Helper()
	path := sim.save()
	for _, n := range sim.Nodes {
		n.Crash()
		n.Config.Disk = &lockd.MemoryDisk{}
	}
	return path
}

// restore creates a data directory from a snapshot for a stopped node. initialCluster may be nil.
func (sim *simCluster) restore(n *testcluster.Node, snapshot string, initialCluster []lockd.Member) {
	sim.t.Helper()
	n.Config.Memory, n.Config.Disk, n.Config.DataDir = false, nil, filepath.Join(sim.t.TempDir(), "data")
	_, err := lockd.Restore(sim.t.Context(), lockd.RestoreOptions{
		Snapshot: snapshot, Name: n.Config.Name, DataDir: n.Config.DataDir,
		InitialCluster: initialCluster, NoWait: true,
		TokenFloor: n.Config.TokenFloor,
	})
	if err != nil {
		sim.t.Fatal(err)
	}
}

func TestTwoRestoredNodesCreateNoCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, test := range map[string]struct {
		topology           func(*lockd.Config)
		withInitialCluster bool
	}{
		"gossip":                       {topology: bootstrapExpect(3)},
		"static":                       {topology: staticCluster(3)},
		"restored with InitialCluster": {topology: staticCluster(3), withInitialCluster: true},
	} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, test.topology, func(t *testing.T, sim *simCluster) {
				oldCluster, snapshot := sim.clusters()[0], sim.saveAndStop()
				for _, n := range sim.Nodes[:2] {
					var initialCluster []lockd.Member
					if test.withInitialCluster {
						initialCluster = n.Config.InitialCluster
					}
					sim.restore(n, snapshot, initialCluster)
				}
				for _, n := range sim.Nodes {
					n.Start()
				}
				sim.wantWaiting(sim.Nodes[0], "only one node may be restored")
				if got := sim.clusters(); len(got) > 0 {
					t.Fatalf("clusters = %v, want none", got)
				}
				if !sim.status(sim.Nodes[0]).RestoreBlocked || sim.Nodes[0].Init(t.Context()) == nil {
					t.Error("restored node is not blocked, want RestoreBlocked to be set and Init to fail")
				}
				second := sim.Nodes[1]
				second.Config.Memory, second.Config.DataDir = true, ""
				sim.wipe(second)
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				if sim.clusters()[0] == oldCluster {
					t.Errorf("the restored cluster has the ID of the old one, %s", oldCluster)
				}
			})
		})
	}
}

// blockRaftPorts makes a node's connections to Raft ports fail.
func blockRaftPorts(c *lockd.Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if strings.HasSuffix(address, ":7401") {
			return nil, errors.New("blocked")
		}
		return dial(ctx, address)
	}
}

func TestRestoredNodeWaitsForARunningCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, option := range map[string]func(*lockd.Config){
		"reachable":   bootstrapExpect(3),
		"gossip only": blockRaftPorts,
	} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, bootstrapExpect(3), func(_ *testing.T, sim *simCluster) {
				snapshot := sim.saveAndStop()
				for _, n := range sim.Nodes {
					n.Start()
				}
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				restored := sim.add(option)
				sim.restore(restored, snapshot, nil)
				restored.Start()
				sim.wantWaiting(restored, "only one node may be restored")
				for _, n := range sim.Nodes[:3] {
					n.Crash()
				}
				sim.awaitMembers("n4", restored)
			})
		})
	}
}

// The replacement starts so soon after the crash that the leader still considers the crashed member
// responsive. The replacement must be admitted anyway.
func TestImmediateReplacementAtAnotherAddress(t *testing.T) {
	withThreeNodes(t, bootstrapExpect(3), func(_ *testing.T, sim *simCluster) {
		mustExecute(sim.t, sim.Nodes[0].Server, lockd.CommandTransfer, "n1")
		sim.Nodes[2].Crash()
		replacement := sim.add(func(c *lockd.Config) { c.Name, c.Join = "n3", []string{hostIP(0)} })
		replacement.Start()
		sim.awaitMembers("n1 n2 n3", sim.Nodes[0], sim.Nodes[1], replacement)
	})
}

// A wiped node restarts without InitialCluster and ClusterName. It must exit when it detects that a
// cluster expects a member at its address, even though that cluster has a different name.
func TestWipedNodeWithDefaultClusterNameExits(t *testing.T) {
	for name, partitioned := range map[string]bool{"connected": false, "partitioned": true} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, func(c *lockd.Config) { staticCluster(3)(c); c.ClusterName = "prod" },
				func(t *testing.T, sim *simCluster) {
					n := sim.Nodes[2]
					n.Crash()
					n.Config.InitialCluster, n.Config.ClusterName = nil, ""
					n.Config.Ready = func(lockd.Addresses) {
						if !partitioned {
							t.Error("node became ready, want it to exit")
						}
					}
					if partitioned {
						sim.wipeWhilePartitioned(2, 20*time.Second)
					} else {
						sim.wipe(n)
					}
					_ = sim.wantExit(n, "expects a member")
				})
		})
	}
}

// Two of three nodes are down, so the cluster has no leader. A new node learns of the cluster via
// gossip while its probes of the unreachable seeds are still pending. It must wait instead of
// joining that cluster.
func TestNewNodeDoesNotJoinLeaderlessCluster(t *testing.T) {
	withThreeNodes(t, bootstrapExpect(3), func(_ *testing.T, sim *simCluster) {
		sim.Nodes[1].Crash()
		sim.Nodes[2].Crash()
		time.Sleep(5 * time.Second)
		sim.Net.Cut(hostIP(3), hostIP(1))
		sim.Net.Cut(hostIP(3), hostIP(2))
		n := sim.add(bootstrapExpect(3))
		n.Start()
		sim.wantWaiting(n, "start a majority")
	})
}

// aliasOf returns an address that is mapped to the gossip port of node i, as by NAT.
func aliasOf(i int) string { return hostIP(i) + ":17402" }

// If a node starts late, gossip has not identified its port yet, so the other nodes probe that port
// as a possible Raft port.
func TestGossipPortBehindNATReportsNoMismatch(t *testing.T) {
	tier.Full(t)
	for _, delay := range []time.Duration{0, 300 * time.Millisecond, 1100 * time.Millisecond, 3 * time.Second} {
		t.Run(fmt.Sprint("delay=", delay), func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				withTLS := newPKI(t).withMode("")
				for range 3 {
					time.Sleep(delay)
					sim.add(withTLS, bootstrapExpect(3), func(c *lockd.Config) {
						dial := c.Dial
						c.Join = []string{aliasOf(0), aliasOf(1), aliasOf(2)}
						c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
							return dial(ctx, strings.Replace(address, ":17402", ":7402", 1))
						}
					}).Start()
				}
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				sim.wantNoMismatch()
			})
		})
	}
}

func TestJoinViaRaftPortAlsoJoinsGossip(t *testing.T) {
	tier.Full(t)
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		withTLS := newPKI(t).withMode("")
		sim.startThree(withTLS)
		sim.add(withTLS, func(c *lockd.Config) { c.Join = []string{hostIP(0) + ":7401"} }).Start()
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		sim.wantNoMismatch()
		if members, err := sim.Nodes[3].GossipMembers(); err != nil || len(members) != 4 {
			t.Errorf("gossip members = %+v, %v; want 4", members, err)
		}
	})
}

// gossipStreamCounter counts gossip streams by detecting the label that starts each one.
type gossipStreamCounter struct {
	net.Conn
	streams *atomic.Int64
}

func (c gossipStreamCounter) Write(b []byte) (int, error) {
	const labelHeader = 244 // memberlist's message type
	if bytes.HasPrefix(b, []byte{labelHeader}) && bytes.HasSuffix(b, []byte(lockd.DefaultClusterName)) {
		c.streams.Add(1)
	}
	return c.Conn.Write(b)
}

func TestGossipStopsDialingARaftSeed(t *testing.T) {
	withThreeNodes(t, staticCluster(3), func(t *testing.T, sim *simCluster) {
		var streams atomic.Int64
		n := sim.add(func(c *lockd.Config) {
			dial := c.Dial
			c.Join = []string{hostIP(0) + ":7401"}
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return gossipStreamCounter{conn, &streams}, nil
			}
		})
		for _, start := range []string{"first start", "restart"} {
			n.Crash()
			n.Start()
			sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
			time.Sleep(2 * time.Second)
			before := streams.Load()
			time.Sleep(5 * time.Second)
			if after := streams.Load(); before == 0 || after != before {
				t.Errorf("%s: gossip streams went from %d to %d, want some at first and none later",
					start, before, after)
			}
			sim.wantNoMismatch()
		}
	})
}

func TestGossipPortOfAnotherClusterDoesNotBlockBootstrap(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		otherGossipAddr := hostIP(0) + ":7502"
		sim.add(func(c *lockd.Config) {
			c.ClusterName, c.ListenGossip, c.Join = "other", otherGossipAddr, []string{otherGossipAddr}
		}).Start()
		n := sim.add(newPKI(t).withMode(""), bootstrapExpect(1),
			func(c *lockd.Config) { c.Join = []string{otherGossipAddr} })
		n.Start()
		sim.awaitMembers("n2", n)
	})
}

func (sim *simCluster) wantNoMismatch() {
	sim.t.Helper()
	for _, n := range sim.Nodes {
		if got := sim.status(n).Mismatches; len(got) > 0 {
			sim.t.Errorf("%s reports mismatches %v, want none", n.Config.Name, got)
		}
	}
}
