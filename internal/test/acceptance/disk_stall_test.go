package acceptance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	stallTTL    = 5 * time.Second
	stallLength = 3 * stallTTL
	// noStall is the start time of a disk that keeps working.
	noStall = -1
)

// TestDiskStallsKeepLocks stalls disks for three TTLs while clients keep requesting locks.
func TestDiskStallsKeepLocks(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		starts    []time.Duration // start of the stall of each node, beginning with the leader
		elections uint64
		grants    bool // locks are granted during the stall
	}{
		"single node":             {starts: []time.Duration{0}},
		"all at once":             {starts: []time.Duration{0, 0, 0}},
		"leader first":            {starts: []time.Duration{0, 100 * ms, 200 * ms}},
		"leader last":             {starts: []time.Duration{3000 * ms, 0, 1000 * ms}},
		"just before a handover":  {starts: []time.Duration{0, 1900 * ms, 1900 * ms}},
		"just after a handover":   {starts: []time.Duration{0, 2500 * ms, 2500 * ms}, elections: 1},
		"both followers":          {starts: []time.Duration{noStall, 0, 500 * ms}},
		"leader and one follower": {starts: []time.Duration{0, 500 * ms, noStall}},
		"one follower":            {starts: []time.Duration{noStall, 0, noStall}, grants: true},
		"leader":                  {starts: []time.Duration{0, noStall, noStall}, elections: 1, grants: true},
		"two of five": {
			starts: []time.Duration{1710 * ms, 0, noStall, noStall, noStall}, elections: 1, grants: true,
		},
		"three of five": {starts: []time.Duration{0, 0, 1000 * ms, noStall, noStall}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cluster := testcluster.StartBubble(t, len(c.starts))
				leader, term := cluster.Leader()
				var clients []*client.Client
				var held []*client.Lock
				for i := range c.starts {
					cl := dialFrom(t, cluster, fmt.Sprint("app", i), stallTTL, onlyNode(cluster, i))
					clients, held = append(clients, cl), append(held, mustLock(t, cl, fmt.Sprint("held/", i)))
				}
				operator := dialFrom(t, cluster, "operator", stallTTL)
				broken := mustLock(t, operator, "broken")

				var wg sync.WaitGroup
				wg.Go(func() { requestLocks(t.Context(), operator, stallLength) })
				for i, start := range c.starts {
					wg.Go(func() { stallDisk(t.Context(), cluster, (leader+i)%len(c.starts), start) })
				}
				time.Sleep(4 * time.Second)
				wg.Go(func() { // a pending break must not affect other holders
					if err := operator.Break(t.Context(), "broken", broken.Token(), client.BreakOptions{}); err != nil {
						t.Errorf("break: %v", err)
					}
				})
				for i, cl := range clients {
					checkGrantDuringStall(t, cl, fmt.Sprint("during/", i), c.grants)
				}
				checkAllHeld(t, operator, held)
				if _, now := cluster.Leader(); now-term != c.elections {
					t.Errorf("got %d elections during the stall, want %d", now-term, c.elections)
				}
				wg.Wait()

				mustLock(t, operator, "after")
				time.Sleep(stallTTL)
				checkAllHeld(t, operator, held)
			})
		})
	}
}

// hangLeader blocks the leader's disk until stallLength, and sets the sync delays of the followers.
func hangLeader(t *testing.T, cluster *testcluster.Cluster, delays ...time.Duration) (leader int) {
	t.Helper()
	leader = cluster.MustLeader()
	for i, delay := range slices.Concat([]time.Duration{stallLength}, delays) {
		cluster.Nodes[(leader+i)%len(cluster.Nodes)].Config.Disk.SetSyncDelay(delay)
	}
	return leader
}

// TestSpreadingStallKeepsLocks lets the followers' slow disks hang some time after the leader's.
func TestSpreadingStallKeepsLocks(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const ms = time.Millisecond
	for _, slow := range []time.Duration{100 * ms, 400 * ms} {
		for spread := 2100 * ms; spread < 7*time.Second; spread += 2 * max(slow, spread/20) {
			t.Run(fmt.Sprint(slow, "/", spread), func(t *testing.T) {
				runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
					c := dialFrom(t, cluster, "app", stallTTL)
					held := mustLock(t, c, "held")
					hangLeader(t, cluster, slow, slow)
					start := time.Now()
					mustLock(t, c, "during")
					time.Sleep(spread - time.Since(start))
					for _, n := range cluster.Nodes {
						n.Config.Disk.SetSyncDelay(stallLength)
					}
					time.Sleep(2 * stallTTL)
					for _, n := range cluster.Nodes {
						n.Config.Disk.SetSyncDelay(0)
					}
					checkAllHeld(t, c, []*client.Lock{held})
				})
			})
		}
	}
}

func TestHungLeaderYieldsDespiteOneSlowFollower(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runInBubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
		c := dialFrom(t, cluster, "app", stallTTL)
		held := mustLock(t, c, "held")
		hung := hangLeader(t, cluster, 400*time.Millisecond, 0)
		mustLock(t, c, "during")
		time.Sleep(stallTTL + time.Second)
		if got, want := cluster.MustLeader(), (hung+2)%3; got != want {
			t.Errorf("node %d leads, want node %d, whose disk is fast", got, want)
		}
		cluster.Nodes[hung].Config.Disk.SetSyncDelay(0)
		checkAllHeld(t, c, []*client.Lock{held})
	})
}

// onlyNode is a client option that makes all nodes but one unreachable.
func onlyNode(cluster *testcluster.Cluster, node int) func(*client.Config) {
	return func(config *client.Config) {
		endpoint, dial := cluster.Endpoints()[node], config.Dial
		config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != endpoint {
				return nil, syscall.ECONNREFUSED
			}
			return dial(ctx, address)
		}
	}
}

// stallDisk blocks the log writes of a node from start until stallLength.
func stallDisk(ctx context.Context, cluster *testcluster.Cluster, node int, start time.Duration) {
	if start == noStall {
		return
	}
	disk := cluster.Nodes[node].Config.Disk
	pause(ctx, start)
	disk.SetSyncDelay(stallLength - start)
	pause(ctx, time.Second) // a write begins in this time, and blocks all later ones
	disk.SetSyncDelay(0)
}

// requestLocks requests unused locks for the given time, without waiting for the responses.
func requestLocks(ctx context.Context, c *client.Client, duration time.Duration) {
	const interval = 20 * time.Millisecond
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range duration / interval {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, _ = c.TryLock(ctx, fmt.Sprint("load/", int(i))) // fails during a stall
		})
		pause(ctx, interval)
	}
}

// checkGrantDuringStall checks that a request is either granted or fails because of the disk.
func checkGrantDuringStall(t *testing.T, c *client.Client, name string, wantGrant bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := c.TryLock(ctx, name)
	switch {
	case wantGrant && err != nil:
		t.Errorf("lock %s: %v", name, err)
	case !wantGrant && (!errors.Is(err, client.ErrDiskStalled) || !strings.Contains(err.Error(), "writes on n")):
		t.Errorf("lock %s: got error %v, want ErrDiskStalled with the name of a node", name, err)
	}
}
