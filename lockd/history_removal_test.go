package lockd_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// startBlockedCopy returns five voters with the leader n1. The node n2 has restarted, and has
// copied the history of every voter except n3, which it cannot reach.
func startBlockedCopy(t *testing.T) *testcluster.Cluster {
	t.Helper()
	c := testcluster.StartBubble(t, 5, func(i int, c *lockd.Config) { c.LeaveOnTerminate = i == 2 })
	time.Sleep(10 * time.Second) // the first copies end
	mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
	c.Stop(1)
	c.Net.BlockPort("n2", c.Addresses(2).Raft)
	c.Run(1)
	time.Sleep(20 * time.Second)
	synctest.Wait()
	return c
}

func TestRemovalIsRejectedDuringHistoryCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBlockedCopy(t)
		remove := lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n3"}
		_, err := c.Server(3).Execute(t.Context(), remove)
		for _, want := range []string{"n2 has not finished copying the lock history", "retry", "--force"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("remove n3: got %v, want an error with %q", err, want)
			}
		}
		remove.Force = true
		if _, err := c.Server(3).Execute(t.Context(), remove); err != nil {
			t.Errorf("remove n3 with Force: %v", err)
		}
	})
}

func TestStoppingNodeLeavesDuringHistoryCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBlockedCopy(t)
		c.Stop(2)
		time.Sleep(2 * time.Second)
		if h, err := c.Server(0).Health(t.Context()); err != nil || h.Voters != 4 {
			t.Errorf("Health = %+v, %v; want 4 voters", h, err)
		}
	})
}

func TestRemovalWaitsForHistoryCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		time.Sleep(10 * time.Second) // the first copies end
		mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
		c.Stop(1)
		c.Net.Delay("n2", "n3", 100*time.Millisecond)
		c.Run(1)
		c.WaitReady()
		before := statusOf(t, c.Server(0)).Commit
		result := make(chan error, 1)
		go func() {
			_, err := c.Server(0).Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n3"})
			result <- err
		}()
		time.Sleep(300 * time.Millisecond)
		if statusOf(t, c.Server(0)).Commit != before {
			t.Error("n3 was removed before n2 could copy its history")
		}
		if err := <-result; err != nil {
			t.Errorf("remove n3: %v", err)
		}
	})
}

func TestRemovalsThatDoNotWaitForHistoryCopy(t *testing.T) {
	for _, tc := range []struct {
		name, node string
		prepare    func(*testcluster.Cluster)
	}{
		{"voter that was copied", "n4", func(*testcluster.Cluster) {}},
		{"node that is copying", "n2", func(*testcluster.Cluster) {}},
		{"voter that is down", "n3", func(c *testcluster.Cluster) { c.Crash(2) }},
		{"copying node is down", "n3", func(c *testcluster.Cluster) { c.Crash(1) }},
		{"copy has stalled", "n3", func(*testcluster.Cluster) {
			time.Sleep(time.Minute)
			synctest.Wait()
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startBlockedCopy(t)
				tc.prepare(c)
				mustExecute(t, c.Server(0), lockd.CommandRemove, tc.node)
			})
		})
	}
}
