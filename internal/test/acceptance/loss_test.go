package acceptance

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestPitfallPartitionedHolderDetectsLoss silently drops all traffic between the holder and the
// nodes, starting at a random time. The holder must detect the loss of its lock no later than
// ValidUntil, and before the lock is granted to the next waiter.
func TestPitfallPartitionedHolderDetectsLoss(t *testing.T) {
	tier.System(t)
	n := seeds.EnvInt(t, "LOCKD_RUNS", 300)
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		holder, next := dialFrom(t, c, "holder", 2*time.Second), dialFrom(t, c, "next", 2*time.Second)
		rng := rand.New(rand.NewPCG(2, 2))
		minMargin := time.Hour
		for range n {
			l := mustLock(t, holder, "shop")
			lost := endTime(l)
			waiter := lockAsync(t.Context(), next, "shop")
			time.Sleep(time.Duration(rng.Int64N(int64(3 * time.Second))))
			validUntil := l.ValidUntil()
			c.Isolate("holder")
			granted := waiter.wait(t)
			validUntil = maxTime(validUntil, l.ValidUntil())
			lostAt := <-lost
			if lostAt.After(validUntil) || !lostAt.Before(waiter.returnedAt) ||
				!errors.Is(l.Err(), client.ErrLockLost) {
				t.Fatalf("lost at %v with %v; want ErrLockLost by %v and before the next grant at %v",
					lostAt, l.Err(), validUntil, waiter.returnedAt)
			}
			minMargin = min(minMargin, waiter.returnedAt.Sub(lostAt))
			if granted.Previous().How != client.EndExpired || granted.Token() <= l.Token() {
				t.Fatalf("got token %d after %d, previous hold %v; want a higher token and an expired hold",
					granted.Token(), l.Token(), granted.Previous().How)
			}
			mustUnlock(t, granted)
			c.Reconnect("holder")
		}
		t.Logf("%d partitions; minimum time from the loss to the next grant: %v", n, minMargin)
	})
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// TestPitfallSuspendedClientLosesLock suspends the client's machine for twice its TTL, during which
// its monotonic clock stops. On resume, the client must report the lock as lost without contacting
// a node.
func TestPitfallSuspendedClientLosesLock(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		var suspended atomic.Int64
		cl := dialFrom(t, c, "laptop", 5*time.Second, func(cfg *client.Config) {
			cfg.Suspended = func() time.Duration { return time.Duration(suspended.Load()) }
		})
		l := mustLock(t, cl, "draft")
		c.Isolate("laptop") // no node can report the loss
		suspended.Store(int64(10 * time.Second))
		if err := l.Err(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("after a 10s suspend: got %v, want ErrLockLost", err)
		}
		<-l.Context().Done()
		c.Reconnect("laptop")
		reacquired := mustLock(t, cl, "draft")
		if reacquired.Token() <= l.Token() {
			t.Errorf("got token %d, want one above %d", reacquired.Token(), l.Token())
		}
		mustUnlock(t, reacquired)
	})
}

// TestPitfallLateKeepAliveDoesNotReviveLock delays each keepalive response for longer than the
// session TTL. The client must lose its lock, and the late responses must not make the lock valid
// again.
func TestPitfallLateKeepAliveDoesNotReviveLock(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := dialFrom(t, c, "far", 3*time.Second)
		l := mustLock(t, cl, "moon")
		lost := endTime(l)
		for i := range 3 {
			c.Net.Delay(c.Name(i), "far", 4*time.Second)
		}
		lostAt := <-lost
		if lostAt.After(l.ValidUntil()) {
			t.Errorf("lost at %v, want no later than %v", lostAt, l.ValidUntil())
		}
		for range 20 {
			time.Sleep(time.Second) // the delayed responses arrive
			if err := l.Err(); !errors.Is(err, client.ErrLockLost) {
				t.Fatalf("after a late response: got %v, want ErrLockLost", err)
			}
		}
		for i := range 3 {
			c.Net.Delay(c.Name(i), "far", 0)
		}
		mustUnlock(t, mustLock(t, cl, "moon"))
	})
}

// TestPitfallUnreachableNodeKeepsSession silently drops the traffic between a client with a short
// TTL and each node in turn. The session must continue on another node.
func TestPitfallUnreachableNodeKeepsSession(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := dialFrom(t, c, "holder", 2*time.Second)
		l := mustLock(t, cl, "shop")
		for round := range 9 {
			unreachable := c.Name(round % 3)
			c.Net.Cut("holder", unreachable)
			time.Sleep(10 * time.Second)
			c.Net.Heal("holder", unreachable)
			if err := l.Err(); err != nil {
				t.Fatalf("lock lost while %s was unreachable: %v", unreachable, err)
			}
		}
		mustUnlock(t, l)
	})
}
