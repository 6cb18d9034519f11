package acceptance

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// leaderProcess returns the index of the leader's process.
func leaderProcess(t *testing.T, c *client.Client, p *testcluster.Processes) int {
	t.Helper()
	nodes, err := c.Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		for i, address := range p.Endpoints() {
			if n.Leader && n.Address == address {
				return i
			}
		}
	}
	t.Fatalf("no leader among %+v", nodes)
	return 0
}

func newClient(t *testing.T, endpoints []string, ttl time.Duration) *client.Client {
	t.Helper()
	return testcluster.NewClient(t, client.Config{Endpoints: endpoints, TTL: ttl})
}

// holdMany opens the given number of sessions and acquires one lock in each.
func holdMany(t *testing.T, c *client.Client, sessions int, ttl time.Duration) []*client.Lock {
	t.Helper()
	held := make([]*client.Lock, sessions)
	var wg sync.WaitGroup
	for worker := range 16 {
		wg.Go(func() {
			for i := worker; i < sessions; i += 16 {
				s, err := c.NewSession(t.Context(), client.SessionConfig{TTL: ttl})
				if err == nil {
					held[i], err = c.Lock(t.Context(), fmt.Sprint("many/", i), client.InSession(s))
				}
				if err != nil {
					t.Errorf("session %d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return held
}

// checkAllHeld verifies that both the client and the cluster still consider every lock held.
func checkAllHeld(t *testing.T, c *client.Client, held []*client.Lock) {
	t.Helper()
	lost := 0
	for _, l := range held {
		check, err := c.CheckToken(t.Context(), l.Name(), l.Token())
		if err != nil {
			t.Fatal(err)
		}
		if l.Err() != nil || check.Validity != client.TokenValid {
			if lost++; lost <= 5 {
				t.Errorf("%s: got error %v and a %v token, want a valid hold", l.Name(), l.Err(), check.Validity)
			}
		}
	}
	t.Logf("%d of %d sessions lost", lost, len(held))
}

// TestPitfallPausedLeaderKeepsSessions suspends the leader's process for longer than the TTL of
// many sessions, which send their keepalives to the other nodes. No session may expire, and the old
// leader must not serve stale reads when it resumes.
func TestPitfallPausedLeaderKeepsSessions(t *testing.T) {
	t.Parallel()
	const ttl = 6 * time.Second
	sessions := seeds.EnvInt(t, "LOCKD_SESSIONS", 200)
	pause := time.Duration(seeds.EnvInt(t, "LOCKD_PAUSE", 8)) * time.Second
	cluster := testcluster.StartProcesses(t, 3)
	oldLeader := leaderProcess(t, newClient(t, cluster.Endpoints(), ttl), cluster)
	var followers []string
	for i, address := range cluster.Endpoints() {
		if i != oldLeader {
			followers = append(followers, address)
		}
	}
	c := newClient(t, followers, ttl)
	held := holdMany(t, c, sessions, ttl)
	cluster.Signal(oldLeader, syscall.SIGSTOP)
	pauseTimer := time.NewTimer(pause)
	defer pauseTimer.Stop()
	duringPause := mustLock(t, c, "during")
	<-pauseTimer.C
	cluster.Signal(oldLeader, syscall.SIGCONT)
	info, err := newClient(t, cluster.Endpoints()[oldLeader:oldLeader+1], ttl).Get(t.Context(), "during")
	if err != nil || info.Newest != duringPause.Token() {
		t.Errorf("Get on the resumed node = %+v, %v; want newest token %d", info, err, duringPause.Token())
	}
	checkAllHeld(t, c, held)
}
