package lockd_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// protectedCluster is a cluster with Config.ProtectQuorum whose shutdowns do not block the test.
type protectedCluster struct {
	t       *testing.T
	network *fakenet.Network
	nodes   []*protectedNode
}

type protectedNode struct {
	config   lockd.Config
	cancel   context.CancelFunc
	stopping bool
	running  atomic.Bool
}

func startProtected(t *testing.T, size int) *protectedCluster {
	c := &protectedCluster{t: t, network: fakenet.New()}
	var members []lockd.Member
	for i := range size {
		members = append(members, lockd.Member{Name: fmt.Sprint("n", i), Raft: fmt.Sprintf("n%d:7401", i)})
	}
	for i, m := range members {
		config := testcluster.HostConfig(c.network, m.Name)
		config.Name, config.InitialCluster, config.ProtectQuorum = m.Name, members, true
		config.Memory, config.Disk = true, &lockd.MemoryDisk{}
		config.TokenFloor = 1 << 30 // a bubble's clock is too early to derive tokens from
		c.nodes = append(c.nodes, &protectedNode{config: config})
		c.start(i)
	}
	c.wantRunning(size)
	return c
}

func (c *protectedCluster) start(i int) {
	n := c.nodes[i]
	server, err := lockd.New(n.config)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context()))
	n.cancel, n.stopping = cancel, false
	n.running.Store(true)
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		c.logf("n%d exited: %v", i, server.Run(ctx))
		n.running.Store(false)
	}()
	c.t.Cleanup(func() {
		_ = server.Close()
		cancel()
		<-exited
	})
}

func (c *protectedCluster) logf(format string, args ...any) {
	c.t.Logf(time.Now().Format("04:05.000 ")+format, args...)
}

func (c *protectedCluster) stop(nodes ...int) {
	for _, i := range nodes {
		c.nodes[i].stopping = true
		c.nodes[i].cancel()
	}
}

// setLinks applies change to all links of a node.
func (c *protectedCluster) setLinks(i int, change func(a, b string)) {
	for j, other := range c.nodes {
		if j != i {
			change(c.nodes[i].config.Name, other.config.Name)
		}
	}
}

// runningAfter returns the number of nodes that are running after d.
func (c *protectedCluster) runningAfter(d time.Duration) (count int) {
	time.Sleep(d)
	synctest.Wait()
	for _, n := range c.nodes {
		if n.running.Load() {
			count++
		}
	}
	return count
}

// wantRunning waits for 30 s, and then checks the number of running nodes.
func (c *protectedCluster) wantRunning(want int) {
	c.t.Helper()
	if got := c.runningAfter(30 * time.Second); got != want {
		c.t.Fatalf("%d nodes are running, want %d", got, want)
	}
}

func TestProtectQuorumWaitsForUnreachableVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.network.Cut("n0", "n1")
		c.network.Cut("n0", "n2")
		c.stop(2)
		c.wantRunning(3)
		c.stop(1) // a second rollout
		c.wantRunning(3)
		c.network.Heal("n0", "n1")
		c.network.Heal("n0", "n2")
		c.wantRunning(2)
	})
}

func TestProtectQuorumOutlastsBriefQuorumLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.stop(0)
		c.wantRunning(2)
		c.stop(2)
		c.wantRunning(2)
		c.network.Cut("n1", "n2")
		c.wantRunning(2)
		time.Sleep(time.Minute)
		c.wantRunning(1)
	})
}

func TestProtectQuorumWithConcurrentShutdowns(t *testing.T) {
	for _, test := range []struct{ size, stopped, running int }{
		{1, 1, 0}, {3, 1, 2}, {3, 2, 2}, {3, 3, 0}, {5, 2, 3}, {5, 4, 3}, {5, 5, 0},
	} {
		t.Run(fmt.Sprintf("%d of %d", test.stopped, test.size), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startProtected(t, test.size)
				for i := range test.stopped {
					c.stop(i)
				}
				c.wantRunning(test.running)
			})
		})
	}
}

func TestProtectQuorumAllowsStoppingDegradedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.stop(0)
		c.wantRunning(2)
		c.stop(1, 2)
		c.wantRunning(0)
	})
}

func TestProtectQuorumDoesNotWaitWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.network.Cut("n0", "n1")
		c.network.Cut("n0", "n2")
		c.stop(0)
		c.wantRunning(2)
	})
}

func TestProtectQuorumWaitsForBrieflyUnreachableVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.setLinks(0, c.network.Cut)
		c.stop(1, 2)
		time.Sleep(4 * time.Second)
		c.setLinks(0, c.network.Heal)
		c.wantRunning(2)
	})
}

// TestProtectQuorumWithRandomRestarts stops and restarts all nodes but n0 in random order, with
// brief partitions. A majority must keep running, and every shutdown must complete in the end.
func TestProtectQuorumWithRandomRestarts(t *testing.T) {
	seeds.Run(t, seeds.Count(t, 2, 2), func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := startProtected(t, 3+int(seed%2)*2)
			r := rand.New(rand.NewPCG(seed, 0))
			for range 6 {
				c.randomRound(r)
			}
			c.finishShutdowns()
		})
	})
}

// randomRound runs random stops and restarts. One node may be isolated during the first 4 s. The
// round lasts long enough that the partitions of two rounds do not count as one outage.
func (c *protectedCluster) randomRound(r *rand.Rand) {
	size, isolated := len(c.nodes), r.IntN(len(c.nodes))
	if r.IntN(3) > 0 {
		c.logf("isolate n%d", isolated)
		c.setLinks(isolated, c.network.Cut)
	}
	burst := r.IntN(2) == 0
	for step := range 100 {
		if step == 40 {
			c.setLinks(isolated, c.network.Heal)
		}
		for i, n := range c.nodes {
			switch running := n.running.Load(); {
			case !running && r.IntN(20) == 0:
				c.logf("start n%d", i)
				c.start(i)
			case running && i > 0 && !n.stopping && (burst && step == 0 || r.IntN(100) == 0):
				c.logf("stop n%d", i)
				c.stop(i)
			}
		}
		if got := c.runningAfter(100 * time.Millisecond); got <= size/2 {
			c.t.Fatalf("only %d of %d nodes are running", got, size)
		}
	}
}

// finishShutdowns restarts each node that has exited, until no shutdown is pending.
func (c *protectedCluster) finishShutdowns() {
	for range 30 {
		for i, n := range c.nodes {
			if !n.running.Load() {
				c.start(i)
			}
		}
		if !slices.ContainsFunc(c.nodes, func(n *protectedNode) bool { return n.stopping }) {
			return
		}
		c.runningAfter(time.Second)
	}
	c.t.Fatal("a shutdown did not complete although all nodes are running")
}

// A node yields to one shutdown of another node, and not to the next one. The unreachable voter
// makes each poll take 1.5 s, so that a restart fits between two polls.
func TestProtectQuorumWithRepeatedRestart(t *testing.T) {
	for _, pair := range [][2]int{{1, 2}, {2, 1}} { // only the node with the higher ID yields
		synctest.Test(t, func(t *testing.T) {
			c, first, second := startProtected(t, 5), pair[0], pair[1]
			c.setLinks(0, c.network.Cut)
			c.wantRunning(5)
			c.stop(first)
			time.Sleep(time.Second)
			c.stop(second)
			if got := c.runningAfter(time.Second); got != 4 {
				t.Fatalf("%d nodes are running before the restart, want 4", got)
			}
			c.start(first)
			time.Sleep(1500 * time.Millisecond)
			c.stop(first)
			c.wantRunning(4)
		})
	}
}
