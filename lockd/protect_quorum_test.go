package lockd_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// protectedCluster is a cluster with Config.ProtectQuorum whose shutdowns do not block the test.
type protectedCluster struct {
	*testcluster.Cluster
	t        *testing.T
	stopping map[int]bool // nodes whose shutdown has begun since their last start
}

func startProtected(t *testing.T, size int) *protectedCluster {
	protect := func(_ int, c *lockd.Config) { c.ProtectQuorum = true }
	c := &protectedCluster{testcluster.StartBubble(t, size, protect), t, map[int]bool{}}
	t.Cleanup(c.CrashAll) // a graceful stop would wait for the other nodes
	c.wantRunning(size)
	return c
}

// restart starts a node that has exited.
func (c *protectedCluster) restart(i int) {
	c.Stop(i) // reports the error with which the node exited
	delete(c.stopping, i)
	c.Run(i)
}

func (c *protectedCluster) logf(format string, args ...any) {
	c.t.Logf(time.Now().Format("04:05.000 ")+format, args...)
}

func (c *protectedCluster) stop(nodes ...int) {
	for _, i := range nodes {
		c.stopping[i] = true
		c.Nodes[i].Shutdown()
	}
}

// runningAfter returns the number of nodes that are running after d.
func (c *protectedCluster) runningAfter(d time.Duration) (count int) {
	time.Sleep(d)
	synctest.Wait()
	for _, n := range c.Nodes {
		if !n.Exited() {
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
		c.Isolate("n1")
		c.stop(2)
		c.wantRunning(3)
		c.stop(1) // a second rollout
		c.wantRunning(3)
		c.Reconnect("n1")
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
		c.Net.Cut("n2", "n3")
		c.wantRunning(2)
		time.Sleep(time.Minute)
		c.wantRunning(1)
	})
}

func TestProtectQuorumWithConcurrentShutdowns(t *testing.T) {
	tier.System(t)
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
		c.Isolate("n1")
		c.stop(0)
		c.wantRunning(2)
	})
}

func TestProtectQuorumWaitsForBrieflyUnreachableVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startProtected(t, 3)
		c.Isolate("n1")
		c.stop(1, 2)
		time.Sleep(4 * time.Second)
		c.Reconnect("n1")
		c.wantRunning(2)
	})
}

// TestProtectQuorumWithRandomRestarts stops and restarts all nodes but n1 in random order, with
// brief partitions. A majority must keep running, and every shutdown must complete in the end.
func TestProtectQuorumWithRandomRestarts(t *testing.T) {
	tier.Full(t)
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
	size, isolated := len(c.Nodes), r.IntN(len(c.Nodes))
	if r.IntN(3) > 0 {
		c.logf("isolate %s", c.Name(isolated))
		c.Isolate(c.Name(isolated))
	}
	burst := r.IntN(2) == 0
	for step := range 100 {
		if step == 40 {
			c.Reconnect(c.Name(isolated))
		}
		for i, n := range c.Nodes {
			switch running := !n.Exited(); {
			case !running && r.IntN(20) == 0:
				c.logf("start %s", c.Name(i))
				c.restart(i)
			case running && i > 0 && !c.stopping[i] && (burst && step == 0 || r.IntN(100) == 0):
				c.logf("stop %s", c.Name(i))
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
		for i, n := range c.Nodes {
			if n.Exited() {
				c.restart(i)
			}
		}
		if len(c.stopping) == 0 {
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
			c.Isolate("n1")
			c.wantRunning(5)
			c.stop(first)
			time.Sleep(time.Second)
			c.stop(second)
			if got := c.runningAfter(time.Second); got != 4 {
				t.Fatalf("%d nodes are running before the restart, want 4", got)
			}
			c.restart(first)
			time.Sleep(1500 * time.Millisecond)
			c.stop(first)
			c.wantRunning(4)
		})
	}
}
