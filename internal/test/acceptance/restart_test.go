package acceptance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// restartLoad holds one lock and one lease for a whole test, while three other clients compete for
// two more locks.
type restartLoad struct {
	exclusionChecker
	client *client.Client
	lock   *client.Lock
	lease  client.LeaseRef
	stop   func()
}

func startRestartLoad(t *testing.T, c *testcluster.Cluster, seed uint64, ttl time.Duration) *restartLoad {
	t.Helper()
	s := &restartLoad{
		t: t, held: map[string][]*client.Lock{}, lastToken: map[string]uint64{},
		client: dialFrom(t, c, "steady", ttl),
	}
	s.lock = mustLock(t, s.client, "kept")
	lease, err := s.client.AcquireLease(t.Context(), "leased", 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	s.lease = lease.Ref()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range uint64(3) {
		cl := dialFrom(t, c, fmt.Sprint("c", i), ttl)
		wg.Go(func() { s.runClient(ctx, cl, rand.New(rand.NewPCG(seed, i)), []string{"x", "y"}) })
	}
	s.stop = func() { cancel(); wg.Wait() }
	return s
}

// awaitGrant waits until one of the competing clients is granted a lock.
func (l *restartLoad) awaitGrant() {
	l.t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.grants
	}
	for before, polls := count(), 0; count() == before; polls++ {
		if polls == 600 {
			l.t.Fatal("timed out after 1m waiting for a grant")
		}
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
	}
}

// finish stops the load, verifies that the lock and the lease are still held, and returns the
// number of grants to the competing clients.
func (l *restartLoad) finish() int64 {
	l.t.Helper()
	l.stop()
	if err := l.lock.Err(); err != nil {
		l.t.Errorf("the lock was lost: %v", err)
	}
	for name, token := range map[string]uint64{"kept": l.lock.Token(), "leased": l.lease.Token} {
		if check, err := l.client.CheckToken(l.t.Context(), name, token); err != nil ||
			check.Validity != client.TokenValid {
			l.t.Errorf("%s: CheckToken(%d) = %v, %v; want a valid token", name, token, check.Validity, err)
		}
	}
	mustUnlock(l.t, l.lock)
	return int64(l.grants)
}

// TestRollingRestart restarts one node at a time, as an upgrade does. Sessions with a TTL of three
// seconds must survive, and the cluster must keep granting locks.
func TestRollingRestart(t *testing.T) {
	rounds := seeds.EnvInt(t, "LOCKD_RUNS", 3)
	var grants int64
	start := time.Now()
	var elapsed time.Duration
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		start = time.Now()
		s := startRestartLoad(t, c, 1, 3*time.Second)
		for range rounds {
			for i := range 3 {
				c.Stop(i)
				s.awaitGrant() // served by the other two nodes
				c.Run(i)
				c.WaitReady()
				s.awaitGrant()
			}
		}
		grants = s.finish()
		elapsed = time.Since(start)
	})
	t.Logf("%d restarts, %d grants in %v", 3*rounds, grants, elapsed)
}

// TestRestartStorm repeatedly crashes nodes right after they start, usually before they can elect a
// leader. Afterward, every acknowledged hold must still exist, and tokens must have increased.
func TestRestartStorm(t *testing.T) {
	tier.Full(t)
	seeds.Run(t, seeds.EnvInt(t, "LOCKD_RUNS", 5), func(t *testing.T, seed uint64) {
		runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
			start, crashes := time.Now(), 0
			rng := rand.New(rand.NewPCG(seed, 7))
			s := startRestartLoad(t, c, seed, 5*time.Minute)
			for range 40 {
				first, n := rng.IntN(3), 1+rng.IntN(3)
				for i := range n {
					c.Crash((first + i) % 3)
					crashes++
				}
				for i := range n {
					c.Run((first + i) % 3)
				}
				time.Sleep(time.Duration(rng.IntN(1200)) * time.Millisecond)
			}
			c.WaitReady()
			s.awaitGrant()
			grants := s.finish()
			t.Logf("%d crashes, %d grants in %v", crashes, grants, time.Since(start))
		})
	})
}
