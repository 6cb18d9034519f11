package lockd_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// protectedCluster is a cluster with Config.ProtectQuorum whose shutdowns do not block the test.
type protectedCluster struct {
	t       *testing.T
	network *fakenet.Network
	cancels []context.CancelFunc
	exited  []chan struct{}
}

func startProtected(t *testing.T, size int) *protectedCluster {
	c := &protectedCluster{t: t, network: fakenet.New()}
	var members []lockd.Member
	for i := range size {
		members = append(members, lockd.Member{Name: fmt.Sprint("n", i), Raft: fmt.Sprintf("n%d:7401", i)})
	}
	for _, m := range members {
		config := testcluster.HostConfig(c.network, m.Name)
		config.Name, config.Memory, config.InitialCluster, config.ProtectQuorum = m.Name, true, members, true
		config.TokenFloor = 1 << 30 // a bubble's clock is too early to derive tokens from
		server, err := lockd.New(config)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			t.Logf("%s exited: %v", m.Name, server.Run(ctx))
		}()
		t.Cleanup(func() {
			_ = server.Close()
			cancel()
			<-exited
		})
		c.cancels, c.exited = append(c.cancels, cancel), append(c.exited, exited)
	}
	c.wantRunning(size)
	return c
}

func (c *protectedCluster) stop(nodes ...int) {
	for _, i := range nodes {
		c.cancels[i]()
	}
}

// wantRunning waits for 30 s, and then checks the number of running nodes.
func (c *protectedCluster) wantRunning(want int) {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	synctest.Wait()
	got := 0
	for _, exited := range c.exited {
		select {
		case <-exited:
		default:
			got++
		}
	}
	if got != want {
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
