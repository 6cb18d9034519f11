package lockd_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
)

// listing configures a node with a list of the first n hosts, and without gossip.
func listing(n int) func(*lockd.Config) {
	return func(c *lockd.Config) {
		c.Join, c.ListenGossip, c.InitialCluster = nil, "", nil
		for i := range n {
			c.InitialCluster = append(c.InitialCluster, lockd.Member{Name: fmt.Sprintf("n%d", i+1), Raft: wildHost(i) + ":7401"})
		}
	}
}

var topologies = map[string]func(*lockd.Config){"static": listing(3), "gossip": expecting(3)}

// withTrio runs f against a running cluster of three nodes.
func withTrio(t *testing.T, topology func(*lockd.Config), f func(t *testing.T, w *wild)) {
	t.Helper()
	inWild(t, func(t *testing.T, w *wild) {
		for range 3 {
			w.run(w.add(topology, func(c *lockd.Config) {
				if c.Join != nil {
					c.Join = []string{wildHost(0), wildHost(1), wildHost(2)}
				}
			}))
		}
		w.await("n1 n2 n3", w.nodes...)
		time.Sleep(5 * time.Second)
		f(t, w)
	})
}

// wipe crashes a node and starts it with an empty disk.
func (w *wild) wipe(n *wildNode) {
	n.crash()
	n.config.Disk = &lockd.MemoryDisk{}
	w.run(n)
}

func (w *wild) order(via *wildNode, kind lockd.OrderKind, node string) {
	w.t.Helper()
	if _, err := via.server.Order(w.t.Context(), lockd.Order{Kind: kind, Node: node}); err != nil {
		w.t.Fatal(err)
	}
}

// wantWaiting checks that a node has no cluster after a while, and that its status names the reason.
func (w *wild) wantWaiting(n *wildNode, reason string) {
	w.t.Helper()
	time.Sleep(20 * time.Second)
	synctest.Wait()
	if s := w.status(n); s.Cluster != "" || !strings.Contains(s.Waits, reason) {
		w.t.Fatalf("%s is in cluster %q and waits for %q, want no cluster and %q", s.Node, s.Cluster, s.Waits, reason)
	}
}

// wantExit checks that a node stops by itself with an error that contains text, and returns the error.
func (w *wild) wantExit(n *wildNode, text string) error {
	w.t.Helper()
	select {
	case err := <-n.ended:
		n.stop()
		n.stop = nil
		if err == nil || !strings.Contains(err.Error(), text) {
			w.t.Fatalf("%s stopped with %v, want %q", n.config.Name, err, text)
		}
		return err
	case <-time.After(20 * time.Second):
		w.t.Fatalf("%s is still running in cluster %q", n.config.Name, w.status(n).Cluster)
		return nil
	}
}

func TestWipedNodesReplaceTheirPredecessors(t *testing.T) {
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withTrio(t, topology, func(t *testing.T, w *wild) {
				cluster := w.clusters()
				for _, n := range w.nodes {
					w.wipe(n)
					time.Sleep(7 * time.Second)
					w.wipe(n) // The second loss hits the learner.
					w.await("n1 n2 n3", w.nodes...)
					n.crash()
					w.run(n)
					w.await("n1 n2 n3", w.nodes...)
				}
				if got := w.clusters(); !slices.Equal(got, cluster) {
					t.Errorf("clusters = %v, want %v", got, cluster)
				}
			})
		})
	}
}

func TestNewNameTakesTheVoteOfADeadNode(t *testing.T) {
	for name, test := range map[string]struct{ cluster, added func(*lockd.Config) }{
		"list":         {listing(3), listing(4)},
		"default port": {listing(3), func(*lockd.Config) {}},
		"Raft port":    {listing(3), func(c *lockd.Config) { c.Join = []string{wildHost(1) + ":7401"} }},
		"gossip":       {expecting(3), expecting(3)},
	} {
		t.Run(name, func(t *testing.T) {
			withTrio(t, test.cluster, func(_ *testing.T, w *wild) {
				w.nodes[2].crash()
				added := w.add(test.added)
				w.run(added)
				w.await("n1 n2 (n3) n4", w.nodes[:2]...)
				w.order(added, lockd.OrderRemove, "n3")
				w.await("n1 n2 n4", w.nodes[0], w.nodes[1], added)
			})
		})
	}
}

func TestListMayGrowAfterBootstrap(t *testing.T) {
	withTrio(t, listing(3), func(_ *testing.T, w *wild) {
		w.run(w.add(listing(4), func(c *lockd.Config) { c.NonVoter = true }))
		time.Sleep(30 * time.Second)
		w.nodes[0].crash()
		listing(4)(&w.nodes[0].config)
		w.run(w.nodes[0])
		w.await("n1 n2 n3 (n4)", w.nodes...)
	})
}

func TestRunningMemberIsNotReplaced(t *testing.T) {
	withTrio(t, listing(3), func(_ *testing.T, w *wild) {
		twin := w.add(listing(3), func(c *lockd.Config) { c.Name, c.InitialCluster[2].Raft = "n3", c.ListenRaft })
		original := w.status(w.nodes[2]).ID
		w.run(twin)
		time.Sleep(time.Minute)
		if nodes := w.status(w.nodes[0]).Nodes; len(nodes) != 3 ||
			!slices.ContainsFunc(nodes, func(n lockd.NodeState) bool { return n.ID == original }) {
			w.t.Fatalf("members = %+v, want the original three", nodes)
		}
		w.nodes[2].crash()
		w.await("n1 n2 n3", w.nodes[0], w.nodes[1], twin)
	})
}

func TestEmptyListedNodesFindTheMovedCluster(t *testing.T) {
	both := func(c *lockd.Config) {
		listing(3)(c)
		c.Join, c.ListenGossip = []string{wildHost(0), wildHost(3)}, strings.Replace(c.ListenRaft, ":7401", ":7402", 1)
	}
	inWild(t, func(t *testing.T, w *wild) {
		for range 3 {
			w.run(w.add(both))
		}
		w.await("n1 n2 n3", w.nodes...)
		moved := w.add()
		w.run(moved)
		w.await("n1 n2 n3 n4", w.nodes...)
		w.order(moved, lockd.OrderTransfer, "n4")
		for _, n := range w.nodes[:3] {
			w.order(moved, lockd.OrderRemove, n.config.Name)
			n.crash()
		}
		for _, n := range w.nodes[:3] {
			w.wipe(n)
		}
		w.await("n1 n2 n3 n4", w.nodes...)
	})
}

func TestEmptyNodesWaitForAClusterWithoutLeader(t *testing.T) {
	for name, topology := range topologies {
		t.Run(name, func(t *testing.T) {
			withTrio(t, topology, func(t *testing.T, w *wild) {
				old := w.clusters()[0]
				w.nodes[0].crash()
				w.nodes[1].crash()
				time.Sleep(5 * time.Second)
				w.wipe(w.nodes[0])
				w.wipe(w.nodes[1])
				w.wantWaiting(w.nodes[0], "start a majority")
				for _, n := range w.nodes {
					n.crash()
				}
				for _, n := range w.nodes {
					w.wipe(n)
				}
				w.await("n1 n2 n3", w.nodes...)
				if w.clusters()[0] == old {
					t.Errorf("the new cluster has the ID of the old one, %s", old)
				}
			})
		})
	}
}

func TestUnconfiguredNodeCreatesNoSecondCluster(t *testing.T) {
	for name, partitioned := range map[string]bool{"connected": false, "partitioned": true} {
		t.Run(name, func(t *testing.T) {
			withTrio(t, listing(3), func(t *testing.T, w *wild) {
				n := w.nodes[2]
				n.crash()
				listing(0)(&n.config)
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
				if err := w.wantExit(n, "add --join"); !errors.Is(err, lockd.ErrWiped) {
					t.Errorf("error = %v, want ErrWiped", err)
				}
				w.order(w.nodes[0], lockd.OrderRemove, "n3")
				w.run(n)
				_ = w.wantExit(n, "waiting to join")
				n.config.Ready = nil
				listing(3)(&n.config)
				w.run(n)
				w.await("n1 n2 n3", w.nodes...)
			})
		})
	}
}

// startPartitioned wipes node i, and isolates it from the other nodes for a while.
func (w *wild) startPartitioned(i int, d time.Duration) {
	for j := range w.nodes {
		if j != i {
			w.net.Cut(wildHost(i), wildHost(j))
			defer w.net.Heal(wildHost(i), wildHost(j))
		}
	}
	w.wipe(w.nodes[i])
	time.Sleep(d)
	synctest.Wait()
}

func TestOlderSingleNodeReportsAConflict(t *testing.T) {
	withTrio(t, listing(3), func(t *testing.T, w *wild) {
		n, cluster := w.nodes[2], w.clusters()[0]
		n.crash()
		listing(0)(&n.config)
		w.startPartitioned(2, 2*time.Minute)
		time.Sleep(20 * time.Second)
		if got := w.status(n).Conflict; !strings.Contains(got, cluster) {
			t.Errorf("conflict = %q, want cluster %s", got, cluster)
		}
		w.order(w.nodes[0], lockd.OrderRemove, "n3")
		time.Sleep(20 * time.Second)
		if got := w.status(n).Conflict; got != "" {
			t.Errorf("conflict after the removal = %q", got)
		}
	})
}

func gossipKey(b byte) func(*lockd.Config) {
	return func(c *lockd.Config) { c.GossipKey = base64.StdEncoding.EncodeToString(slices.Repeat([]byte{b}, 32)) }
}

func TestRaftPortAdmissionRequiresTheGossipKey(t *testing.T) {
	withTrio(t, func(c *lockd.Config) { expecting(3)(c); gossipKey(1)(c) }, func(_ *testing.T, w *wild) {
		n := w.add(gossipKey(2))
		w.run(n)
		w.wantWaiting(n, "gossip key")
		n.crash()
		gossipKey(1)(&n.config)
		n.config.Join = []string{wildHost(0) + ":7401"}
		w.run(n)
		w.await("n1 n2 n3 n4", w.nodes...)
	})
}

func TestIntroducingAGossipKeyEvictsNoVoter(t *testing.T) {
	sized := func(c *lockd.Config) { c.BootstrapExpect, c.DeclaredSize, c.ReplaceAfter = 3, 3, 10*time.Second }
	withTrio(t, sized, func(t *testing.T, w *wild) {
		w.order(w.nodes[0], lockd.OrderTransfer, "n1")
		w.run(w.add(sized))
		w.await("n1 n2 n3 (n4)", w.nodes...)
		n := w.nodes[2]
		n.stop() // A graceful stop leaves gossip.
		if err := <-n.ended; err != nil && !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		gossipKey(1)(&n.config)
		w.run(n)
		time.Sleep(time.Minute)
		w.await("n1 n2 n3 (n4)", w.nodes...)
		if h, err := n.server.Health(t.Context()); err != nil || h.Healthy != 3 {
			t.Errorf("health = %+v, %v; want 3 healthy voters", h, err)
		}
	})
}

func TestJoinAcceptsARaftAddress(t *testing.T) {
	withTrio(t, listing(3), func(t *testing.T, w *wild) {
		n := w.add(func(c *lockd.Config) { c.Join = []string{wildHost(9)} })
		w.run(n)
		w.wantWaiting(n, "no cluster was found")
		if _, err := n.server.Join(t.Context(), wildHost(0)+":7401"); err != nil {
			t.Fatal(err)
		}
		w.await("n1 n2 n3 n4", w.nodes...)
	})
}
