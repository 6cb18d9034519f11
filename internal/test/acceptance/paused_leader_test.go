//go:build unix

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
	"github.com/lockd/lockd/internal/test/tier"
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

// TestPitfallPausedLeaderKeepsSessions suspends the leader's process for longer than the TTL of
// many sessions, which send their keepalives to the other nodes. No session may expire, and the old
// leader must not serve stale reads when it resumes.
func TestPitfallPausedLeaderKeepsSessions(t *testing.T) {
	tier.System(t)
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
