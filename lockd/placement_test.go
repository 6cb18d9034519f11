package lockd_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// siteCluster is a static cluster without gossip whose zones are distant from each other.
type siteCluster struct {
	*testcluster.Cluster
	t *testing.T
}

// withSites runs f with one node for each of the space-separated zones. The round trip between two
// zones takes 120 ms. Node i prefers the comma-separated lists[i], or the last list.
func withSites(t *testing.T, zones string, lists []string, f func(t *testing.T, c siteCluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		zones := strings.Fields(zones)
		c := siteCluster{testcluster.StartBubble(t, len(zones), func(i int, c *lockd.Config) {
			c.Zone = zones[i]
			if len(lists) > 0 {
				c.PreferredLeaders = strings.Split(lists[min(i, len(lists)-1)], ",")
			}
		}), t}
		for i := range zones {
			for j := range i {
				if zones[i] != zones[j] {
					c.Net.Delay(c.Name(i), c.Name(j), 60*time.Millisecond)
				}
			}
		}
		f(t, c)
	})
}

func (c siteCluster) transfer(node string) string {
	c.t.Helper()
	return mustExecute(c.t, c.Server(c.MustLeader()), lockd.CommandTransfer, node)
}

func (c siteCluster) wantLeaderAfter(d time.Duration, want string) {
	c.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := c.Name(c.MustLeader()); got != want {
		c.t.Fatalf("the leader is %s, want %s", got, want)
	}
}

// electionsDuring returns the number of terms that start while f runs.
func (c siteCluster) electionsDuring(f func()) uint64 {
	_, before := c.Leader()
	f()
	_, after := c.Leader()
	return after - before
}

// wantWarnings checks that every running node reports exactly the given warnings.
func (c siteCluster) wantWarnings(want ...string) {
	c.t.Helper()
	for i := range c.Nodes {
		if !c.Running(i) {
			continue
		}
		h, err := c.Server(i).Health(c.t.Context())
		if err != nil {
			c.t.Fatal(err)
		}
		var got []string
		for _, w := range h.Warnings {
			got = append(got, w.Message)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			c.t.Errorf("warnings of %s (-want +got):\n%s", c.Name(i), diff)
		}
	}
}

func TestLeadershipReturnsWithoutFailingARequest(t *testing.T) {
	withSites(t, "a a b", []string{"n2,a"}, func(t *testing.T, c siteCluster) {
		if result := c.transfer("n3"); !strings.Contains(result, "Leadership returns") {
			t.Errorf("result = %q, want a note that the preference stays in effect", result)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		for _, endpoint := range c.Endpoints() {
			app := newAppClient(t, c.Cluster, endpoint)
			wg.Go(func() {
				for ctx.Err() == nil {
					lock, err := app.TryLock(t.Context(), endpoint)
					if err == nil {
						err = lock.Unlock(t.Context())
					}
					if err != nil {
						t.Errorf("request via %s: %v", endpoint, err)
						return
					}
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		c.wantLeaderAfter(8*time.Second, "n3")
		if n := c.electionsDuring(func() { c.wantLeaderAfter(8*time.Second, "n2") }); n != 1 {
			t.Errorf("the return took %d elections, want 1", n)
		}
	})
}

func TestLeadershipFollowsTheOrderOfPreference(t *testing.T) {
	withSites(t, "a a b b c", []string{"n5,b"}, func(_ *testing.T, c siteCluster) {
		c.wantLeaderAfter(20*time.Second, "n5")
		c.Crash(2)
		time.Sleep(2 * time.Second)
		c.Stop(4)
		c.wantLeaderAfter(time.Second, "n4")
		c.Crash(3)
		c.Run(2)
		c.Run(3)
		c.Run(4)
		c.wantLeaderAfter(time.Minute, "n5")
	})
}

func TestShutdownHandsOverToTheNearestVoter(t *testing.T) {
	withSites(t, "b a a", nil, func(_ *testing.T, c siteCluster) {
		c.transfer("n3")
		time.Sleep(15 * time.Second)
		c.Stop(2)
		c.wantLeaderAfter(time.Second, "n2")
	})
}

func TestDifferentPreferencesDoNotMoveTheLeadershipInCircles(t *testing.T) {
	withSites(t, "a b c", []string{"n2", "n3", "n1"}, func(t *testing.T, c siteCluster) {
		if n := c.electionsDuring(func() { time.Sleep(time.Minute) }); n != 0 {
			t.Errorf("got %d elections, want none", n)
		}
		c.wantWarnings(`preferred_leaders differs: ["n1"] on n3; ["n2"] on n1; ["n3"] on n2`)
	})
}

func TestCrashingPreferredVoterStopsReceivingTheLeadership(t *testing.T) {
	withSites(t, "a a a", []string{"n1"}, func(t *testing.T, c siteCluster) {
		crashLoop := func() {
			for range 5 {
				c.Crash(0)
				time.Sleep(3 * time.Second)
				c.Run(0)
				time.Sleep(17 * time.Second)
			}
		}
		crashLoop()
		if n := c.electionsDuring(crashLoop); n != 0 {
			t.Errorf("got %d elections in the second five crashes, want none", n)
		}
		c.wantLeaderAfter(30*time.Second, "n1")
	})
}

func TestPreferredVoterWithFullDiskDoesNotLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := siteCluster{testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
			c.PreferredLeaders = []string{"n1", "n3"}
			if i == 0 {
				c.Memory, c.Disk, c.DataDir, c.MinFree = false, nil, filepath.Join(t.TempDir(), "data"), hugeMinFree
			}
		}), t}
		c.wantLeaderAfter(20*time.Second, "n3")
		if n := c.electionsDuring(func() { time.Sleep(30 * time.Second) }); n != 0 {
			t.Errorf("got %d elections, want none", n)
		}
		h, err := c.Server(1).Health(t.Context())
		if err != nil || h.Servers[0].Disk != lockd.DiskFull || h.Servers[0].Fit || h.Healthy != 2 || h.Margin != 0 {
			t.Errorf("health = %+v, %v; want n1 to be unhealthy with a full disk", h, err)
		}
	})
}

func TestPlacementWarnings(t *testing.T) {
	const majority = `zone "a" has 2 of 3 voters, so the cluster stops if that zone fails`
	t.Run("distant leader", func(t *testing.T) {
		withSites(t, "a a b", nil, func(_ *testing.T, c siteCluster) {
			c.transfer("n1")
			time.Sleep(15 * time.Second)
			c.wantWarnings(majority)
			c.transfer("n3")
			c.wantWarnings(majority, "every lock is slower than necessary: "+
				"a round trip to a quorum takes 120 ms from the leader n3, but 1 ms from n1")
		})
	})
	for _, zones := range []string{"a a a", "a b c"} {
		t.Run(zones, func(t *testing.T) {
			withSites(t, zones, []string{"a,eu-west"}, func(_ *testing.T, c siteCluster) {
				time.Sleep(15 * time.Second)
				c.wantWarnings(`preferred_leaders contains "eu-west", which is no voter's name or zone`)
				c.Crash(2) // the zone of a stopped voter is unknown
				time.Sleep(5 * time.Second)
				c.wantWarnings()
			})
		})
	}
}

func TestInvalidPreferredLeaders(t *testing.T) {
	for want, list := range map[string][]string{
		"empty entry":       {"a", ""},
		`lists "a" twice`:   {"a", "b", "a"},
		"one node name":     {"a,b"},
		"surrounding space": {"a", " b"},
		"the maximum is 64": {strings.Repeat("a", 65)},
		"the maximum is 32": make([]string, 33),
	} {
		config := lockd.Config{Memory: true, PreferredLeaders: list}
		wantError(t, fmt.Sprint("Validate with ", list), config.Validate(), want)
	}
}
