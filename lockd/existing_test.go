package lockd_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd"
)

// saveAndStop saves a snapshot, crashes all nodes and empties their disks. It returns the file.
func (w *wild) saveAndStop() string {
	w.t.Helper()
	file, err := os.Create(filepath.Join(w.t.TempDir(), "lockd.snap"))
	if err != nil {
		w.t.Fatal(err)
	}
	if err := errors.Join(w.nodes[0].server.SaveSnapshot(w.t.Context(), file), file.Close()); err != nil {
		w.t.Fatal(err)
	}
	for _, n := range w.nodes {
		n.crash()
		n.config.Disk = &lockd.MemoryDisk{}
	}
	return file.Name()
}

// restore gives a stopped node a restored data directory. list may be nil.
func (w *wild) restore(n *wildNode, snapshot string, list []lockd.Member) {
	w.t.Helper()
	n.config.Memory, n.config.Disk, n.config.DataDir = false, nil, filepath.Join(w.t.TempDir(), "data")
	_, err := lockd.Restore(w.t.Context(), lockd.RestoreOptions{
		Snapshot: snapshot, Name: n.config.Name, DataDir: n.config.DataDir, InitialCluster: list, NoWait: true,
		TokenFloor: n.config.TokenFloor,
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestTwoRestoredNodesCreateNoCluster(t *testing.T) {
	for name, test := range map[string]struct {
		topology func(*lockd.Config)
		withList bool
	}{
		"gossip":            {topology: expecting(3)},
		"static":            {topology: listing(3)},
		"restored for list": {topology: listing(3), withList: true},
	} {
		t.Run(name, func(t *testing.T) {
			withTrio(t, test.topology, func(t *testing.T, w *wild) {
				old, snapshot := w.clusters()[0], w.saveAndStop()
				for _, n := range w.nodes[:2] {
					var list []lockd.Member
					if test.withList {
						list = n.config.InitialCluster
					}
					w.restore(n, snapshot, list)
				}
				for _, n := range w.nodes {
					w.run(n)
				}
				w.wantWaiting(w.nodes[0], "only one node may be restored")
				if got := w.clusters(); len(got) > 0 {
					t.Fatalf("clusters = %v, want none", got)
				}
				if !w.status(w.nodes[0]).RestoreBlocked || w.nodes[0].server.Init(t.Context()) == nil {
					t.Error("the blocked node must report its state and reject Init")
				}
				second := w.nodes[1]
				second.config.Memory, second.config.DataDir = true, ""
				w.wipe(second)
				w.await("n1 n2 n3", w.nodes...)
				if w.clusters()[0] == old {
					t.Errorf("the restored cluster has the ID of the old one, %s", old)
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
	for name, option := range map[string]func(*lockd.Config){"reachable": expecting(3), "gossip only": blockRaftPorts} {
		t.Run(name, func(t *testing.T) {
			withTrio(t, expecting(3), func(_ *testing.T, w *wild) {
				snapshot := w.saveAndStop()
				for _, n := range w.nodes {
					w.run(n)
				}
				w.await("n1 n2 n3", w.nodes...)
				restored := w.add(option)
				w.restore(restored, snapshot, nil)
				w.run(restored)
				w.wantWaiting(restored, "only one node may be restored")
				for _, n := range w.nodes[:3] {
					n.crash()
				}
				w.await("n4", restored)
			})
		})
	}
}

// A member that has just stopped still looks responsive to the leader.
func TestImmediateReplacementAtAnotherAddress(t *testing.T) {
	withTrio(t, expecting(3), func(_ *testing.T, w *wild) {
		w.order(w.nodes[0], lockd.OrderTransfer, "n1")
		w.nodes[2].crash()
		replacement := w.add(func(c *lockd.Config) { c.Name, c.Join = "n3", []string{wildHost(0)} })
		w.run(replacement)
		w.await("n1 n2 n3", w.nodes[0], w.nodes[1], replacement)
	})
}

func TestUnconfiguredNodeYieldsToAClusterWithAnotherName(t *testing.T) {
	for name, partitioned := range map[string]bool{"connected": false, "partitioned": true} {
		t.Run(name, func(t *testing.T) {
			withTrio(t, func(c *lockd.Config) { listing(3)(c); c.ClusterName = "prod" }, func(t *testing.T, w *wild) {
				n := w.nodes[2]
				n.crash()
				n.config.InitialCluster, n.config.ClusterName = nil, ""
				n.config.Ready = func(lockd.Addresses) {
					if !partitioned {
						t.Error("the node served before it stopped")
					}
				}
				if partitioned {
					w.startPartitioned(2, 20*time.Second)
				} else {
					w.wipe(n)
				}
				_ = w.wantExit(n, "expects a member")
			})
		})
	}
}

// A seed that does not respond delays the probes of the other seeds, but not gossip.
func TestSlowSeedDoesNotBindToAClusterWithoutLeader(t *testing.T) {
	withTrio(t, expecting(3), func(_ *testing.T, w *wild) {
		w.nodes[1].crash()
		w.nodes[2].crash()
		time.Sleep(5 * time.Second)
		w.net.Cut(wildHost(3), wildHost(1))
		w.net.Cut(wildHost(3), wildHost(2))
		n := w.add(expecting(3))
		w.run(n)
		w.wantWaiting(n, "start a majority")
	})
}

// aliasOf returns an address that leads to the gossip port of node i, as a port mapping does.
func aliasOf(i int) string { return wildHost(i) + ":17402" }

func TestMappedGossipPortIsNoMismatch(t *testing.T) {
	inWild(t, func(t *testing.T, w *wild) {
		secure := newPKI(t).stage("")
		for range 3 {
			w.run(w.add(secure, expecting(3), func(c *lockd.Config) {
				dial := c.Dial
				c.Join = []string{aliasOf(0), aliasOf(1), aliasOf(2)}
				c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					return dial(ctx, strings.Replace(address, ":17402", ":7402", 1))
				}
			}))
		}
		w.await("n1 n2 n3", w.nodes...)
		w.wantNoMismatch()
	})
}

func TestNodeWithARaftSeedGossips(t *testing.T) {
	inWild(t, func(t *testing.T, w *wild) {
		secure := newPKI(t).stage("")
		w.startThree(secure)
		w.run(w.add(secure, func(c *lockd.Config) { c.Join = []string{wildHost(0) + ":7401"} }))
		w.await("n1 n2 n3 n4", w.nodes...)
		w.wantNoMismatch()
		if members, err := w.nodes[3].server.GossipMembers(); err != nil || len(members) != 4 {
			t.Errorf("gossip members = %+v, %v; want 4", members, err)
		}
	})
}

// gossipWatcher counts the writes of a gossip label, which starts a gossip stream.
type gossipWatcher struct {
	net.Conn
	streams *atomic.Int64
}

func (c gossipWatcher) Write(b []byte) (int, error) {
	const labelHeader = 244 // memberlist's message type
	if bytes.HasPrefix(b, []byte{labelHeader}) && bytes.HasSuffix(b, []byte(lockd.DefaultClusterName)) {
		c.streams.Add(1)
	}
	return c.Conn.Write(b)
}

func TestGossipStopsDialingARaftSeed(t *testing.T) {
	withTrio(t, listing(3), func(t *testing.T, w *wild) {
		var streams atomic.Int64
		n := w.add(func(c *lockd.Config) {
			dial := c.Dial
			c.Join = []string{wildHost(0) + ":7401"}
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return gossipWatcher{conn, &streams}, nil
			}
		})
		for _, start := range []string{"first start", "restart"} {
			n.crash()
			w.run(n)
			w.await("n1 n2 n3 n4", w.nodes...)
			time.Sleep(2 * time.Second)
			before := streams.Load()
			time.Sleep(5 * time.Second)
			if after := streams.Load(); before == 0 || after != before {
				t.Errorf("%s: gossip streams went from %d to %d, want some at first and none later", start, before, after)
			}
			w.wantNoMismatch()
		}
	})
}

func TestGossipPortOfAnotherClusterDoesNotBlockBootstrap(t *testing.T) {
	inWild(t, func(t *testing.T, w *wild) {
		other := wildHost(0) + ":7502"
		w.run(w.add(func(c *lockd.Config) { c.ClusterName, c.ListenGossip, c.Join = "other", other, []string{other} }))
		n := w.add(newPKI(t).stage(""), expecting(1), func(c *lockd.Config) { c.Join = []string{other} })
		w.run(n)
		w.await("n2", n)
	})
}

func (w *wild) wantNoMismatch() {
	w.t.Helper()
	for _, n := range w.nodes {
		if got := w.status(n).Mismatches; len(got) > 0 {
			w.t.Errorf("%s reports mismatches: %v", n.config.Name, got)
		}
	}
}
