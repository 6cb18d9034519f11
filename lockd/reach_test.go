package lockd_test

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// blockClientPort drops the connections of the given hosts to the client port of a node.
func (c siteCluster) blockClientPort(node string, from ...string) (unblock func()) {
	for _, host := range from {
		c.Net.BlockPort(host, node+":7400")
	}
	return func() {
		for _, host := range from {
			c.Net.UnblockPort(host, node+":7400")
		}
	}
}

// blockLinksOfN3 blocks the client ports between n3 and the other voters, so that no change of
// leader helps. The returned function lets n3 reach n1 again.
func (c siteCluster) blockLinksOfN3() (unblock func()) {
	c.blockClientPort("n2", "n3")
	c.blockClientPort("n3", "n1", "n2")
	return c.blockClientPort("n1", "n3")
}

// wantStableLeader checks that a node leads for a minute without an election.
func (c siteCluster) wantStableLeader(want string) {
	c.t.Helper()
	if n := c.electionsDuring(func() { c.wantLeaderAfter(time.Minute, want) }); n != 0 {
		c.t.Errorf("got %d elections, want none", n)
	}
}

func TestPreferredVoterLeadsOnlyIfItCanServe(t *testing.T) {
	withSites(t, "a a a", []string{"n1"}, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		unblock := c.blockClientPort("n1", "n3")
		c.transfer("n2")
		c.wantStableLeader("n2")
		c.wantWarnings("the preferred voter n1 does not lead, because connections between it and n3 fail")
		unblock()
		c.wantLeaderAfter(15*time.Second, "n1")
		c.wantWarnings()
	})
}

func TestPreferredVoterMustServeTheLearners(t *testing.T) {
	withSites(t, "a a a a", []string{"n1"}, func(t *testing.T, c siteCluster) {
		c.transfer("n2")
		mustExecute(t, c.Server(1), lockd.CommandDemote, "n4")
		c.blockClientPort("n1", "n4")
		c.wantStableLeader("n2")
	})
}

func TestIdleLeaderYieldsToABetterConnectedVoter(t *testing.T) {
	withSites(t, "a a b b c", []string{"n1,n2,n3"}, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		c.Crash(3)
		c.Net.Cut("n1", "n5")
		c.blockClientPort("n2", "n5")
		c.wantLeaderAfter(10*time.Second, "n3")
		c.wantStableLeader("n3")
	})
}

func TestSilentVoterBarelyDelaysATransfer(t *testing.T) {
	for phase := range 4 {
		t.Run(strconv.Itoa(phase), func(t *testing.T) {
			withSites(t, "a a a a a", []string{"n1,n2"}, func(_ *testing.T, c siteCluster) {
				c.transfer("n1")
				for _, node := range []string{"n1", "n2", "n3", "n4"} {
					c.Net.Cut(node, "n5")
				}
				time.Sleep(time.Duration(5+phase) * time.Second)
				c.blockClientPort("n1", "n2", "n3", "n4")
				c.wantLeaderAfter(6*time.Second, "n2")
			})
		})
	}
}

func TestNodeThatCannotForwardCompletesItsStartup(t *testing.T) {
	withSites(t, "a a a", nil, func(t *testing.T, c siteCluster) {
		c.transfer("n1")
		c.Stop(2)
		c.blockLinksOfN3()
		var hasStarted atomic.Bool
		c.Nodes[2].Config.Ready = func(lockd.Addresses) { hasStarted.Store(true) }
		c.Run(2)
		time.Sleep(10 * time.Second)
		if !hasStarted.Load() {
			t.Error("Config.Ready was not called")
		}
		c.wantLinkError("n3")
	})
}

func TestLogAndErrorsNameAFailedLink(t *testing.T) {
	withSites(t, "a a a", nil, func(t *testing.T, c siteCluster) {
		c.transfer("n1")
		c.Stop(2)
		var log strings.Builder // the handler serializes writes
		c.Nodes[2].Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
		c.Run(2)
		time.Sleep(3 * time.Second)
		unblock := c.blockLinksOfN3()
		time.Sleep(5 * time.Second)

		// On the host n3, the client too reaches only that node.
		app := testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints()[2:], Dial: c.Net.Host("n3").Dial})
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		_, err := app.TryLock(ctx, "a")
		if text := fmt.Sprint(err); !strings.Contains(text, "cannot forward") || strings.Contains(text, ": :") {
			t.Errorf("got error %v, want it to name the failed link", err)
		}

		unblock()
		time.Sleep(3 * time.Second)
		c.Stop(2)
		for _, want := range []string{"this node cannot forward requests", "this node forwards requests again"} {
			if n := strings.Count(log.String(), want); n != 1 {
				t.Errorf("%q was logged %d times, want once", want, n)
			}
		}
	})
}

// A restarted node lists only the members that it has reached. It must not pass for the whole
// cluster, even if it receives the leader's heartbeats.
func TestClientsLeaveANodeThatListsOnlyItself(t *testing.T) {
	withSites(t, "a a a", nil, func(t *testing.T, c siteCluster) {
		c.transfer("n1")
		c.Stop(2)
		c.Net.BlockPort("n3", c.Addresses(0).Raft)
		c.Net.BlockPort("n3", c.Addresses(1).Raft)
		c.Run(2)
		time.Sleep(3 * time.Second)
		for i := range 20 { // each client has its own ranking of the nodes
			app := testcluster.NewClient(t, client.Config{
				Endpoints: [][]string{c.Endpoints(), c.Endpoints()[:1]}[i%2],
				Dial:      c.Net.Host("app").Dial, Prefer: client.PreferLearners,
			})
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			if _, err := app.TryLock(ctx, strconv.Itoa(i)); err != nil {
				t.Errorf("client %d: %v", i, err)
			}
			cancel()
		}
	})
}

func TestLeaderYieldsIfALinkFailsDuringItsHandshake(t *testing.T) {
	for delay := 30 * time.Millisecond; delay < 400*time.Millisecond; delay += 120 * time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			withSites(t, "a a b", nil, func(_ *testing.T, c siteCluster) {
				c.transfer("n2")
				time.Sleep(time.Second)
				c.transfer("n1")
				time.Sleep(delay)
				c.blockClientPort("n1", "n3")
				c.wantLeaderAfter(10*time.Second, "n2")
			})
		})
	}
}

func TestStoppingLeaderSelectsAVoterThatCanServe(t *testing.T) {
	withSites(t, "a a a", []string{"n1,n2"}, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		c.blockClientPort("n2", "n3")
		c.Stop(0)
		c.wantLeaderAfter(0, "n3")
	})
}

func TestSlowLinksAreHealthy(t *testing.T) {
	withSites(t, "a a a", nil, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		c.Net.Delay("n1", "n3", 400*time.Millisecond)
		c.wantStableLeader("n1")
		c.wantLinkError("")
	})
}

func TestIdleNodeThatCannotForwardIsNotReady(t *testing.T) {
	withSites(t, "a a a", nil, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		time.Sleep(time.Second)
		unblock := c.blockLinksOfN3()
		time.Sleep(3 * time.Second)
		c.wantLinkError("n3")
		c.Net.Cut("n2", "n3") // n2 now depends on the leader's report
		c.wantStableLeader("n1")
		c.wantLinkError("n3")
		unblock()
		time.Sleep(2 * time.Second)
		c.wantLinkError("")
	})
}

// wantLinkError checks that only the named node is unready and unhealthy, due to its link to n1.
func (c siteCluster) wantLinkError(node string) {
	c.t.Helper()
	const cause = "cannot forward requests to the client port of the leader n1"
	h, err := c.Server(1).Health(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	for i, s := range h.Servers {
		err, want := c.Server(i).CheckReady(c.t.Context()), s.Name == node
		if (err != nil) != want || (want && !strings.Contains(err.Error(), cause)) {
			c.t.Errorf("readiness of %s: got error %v, want a link error: %t", s.Name, err, want)
		}
		if s.Fit == want || strings.Contains(s.LinkError, cause) != want {
			c.t.Errorf("health of %s: got %+v, want a link error: %t", s.Name, s, want)
		}
	}
}

// keepWriting requests a lock on a node every 100 ms until stop is called.
func (c siteCluster) keepWriting(node int) (stop func()) {
	app := newAppClient(c.t, c.Cluster, c.Endpoints()[node])
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; sleep.For(ctx, 100*time.Millisecond); i++ {
			wg.Go(func() { _, _ = app.TryLock(ctx, fmt.Sprint("load/", i)) }) // only the writes matter
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func TestFaultyLeaderYieldsToVotersWithSlowDisks(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(c siteCluster)
		// The change may take this time and this number of syncs. A leader with a hung disk still
		// commits, so it first waits 20 s for the stall to spread.
		base  time.Duration
		syncs int
	}{
		"blocked port": {func(c siteCluster) { c.blockClientPort("n1", "n2", "n3") }, 4 * time.Second, 6},
		"hung disk": {
			func(c siteCluster) { c.Nodes[0].Config.Disk.SetSyncDelay(50 * time.Second) }, 22 * time.Second, 12,
		},
	} {
		for _, ms := range []int{600, 800, 1500, 1900} {
			delay := time.Duration(ms) * time.Millisecond
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				withSites(t, "a a a", nil, func(t *testing.T, c siteCluster) {
					c.transfer("n1")
					defer c.CrashAll()
					defer c.keepWriting(0)()
					c.Nodes[1].Config.Disk.SetSyncDelay(delay)
					c.Nodes[2].Config.Disk.SetSyncDelay(delay + 10*time.Millisecond)
					time.Sleep(3 * time.Second)
					test.fault(c)
					time.Sleep(test.base + time.Duration(test.syncs)*delay)
					if leader, _ := c.Leader(); leader < 1 {
						t.Errorf("the leader has index %d, want n2 or n3", leader)
					}
				})
			})
		}
	}
}

func TestBestConnectedVoterLeadsOnlyWhileItsDiskWorks(t *testing.T) {
	withSites(t, "a a a", []string{"n1,n2"}, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		c.blockClientPort("n2", "n3")
		c.blockClientPort("n3", "n2")
		c.Nodes[0].Config.Disk.SetSyncDelay(2600 * time.Millisecond)
		stop := c.keepWriting(1)
		time.Sleep(time.Second)
		stop()
		time.Sleep(5 * time.Second)
		c.transfer("n2")
		c.wantStableLeader("n2")
		c.Nodes[0].Config.Disk.SetSyncDelay(0)
		c.wantLeaderAfter(15*time.Second, "n1")
	})
}

func TestTransferWaitsForASlowElection(t *testing.T) {
	withSites(t, "a a a", nil, func(_ *testing.T, c siteCluster) {
		c.transfer("n1")
		time.Sleep(time.Second)
		c.Nodes[1].Config.Disk.SetSyncDelay(700 * time.Millisecond)
		c.Nodes[0].Config.Disk.SetSyncDelay(600 * time.Millisecond)
		c.Nodes[2].Config.Disk.SetSyncDelay(600 * time.Millisecond)
		c.transfer("n2")
		c.wantLeaderAfter(0, "n2")
	})
}

func TestSuccessorIsSelectedPromptlyDespiteACutLink(t *testing.T) {
	for _, peer := range []string{"n1", "n2"} {
		t.Run(peer, func(t *testing.T) {
			withSites(t, "a a a", nil, func(t *testing.T, c siteCluster) {
				c.transfer("n1")
				time.Sleep(3 * time.Second)
				c.Net.Cut(peer, "n3")
				start := time.Now()
				c.transfer("")
				if elapsed := time.Since(start); elapsed > time.Second/2 {
					t.Errorf("the transfer took %v, want at most 500ms", elapsed)
				}
			})
		})
	}
}
