package httpapi_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func TestMeNamesTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, func(_ int, c *lockd.Config) { c.ClusterName = "prod-east" })
		var me struct {
			ClusterName string `json:"cluster_name"`
		}
		if n.doJSON("GET", "/v1/me", "", &me); me.ClusterName != "prod-east" {
			t.Errorf("got cluster name %q, want prod-east", me.ClusterName)
		}
	})
}

func TestMeReportsMissingLeaderWithoutWaiting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleLocalHTTP)
		check := func(i int, want any) {
			t.Helper()
			var me map[string]any
			start := time.Now()
			connect(t, c, i).doJSON("GET", "/v1/me", "", &me)
			if elapsed := time.Since(start); me["no_leader"] != want || elapsed > 50*time.Millisecond {
				t.Errorf("%s: got %v after %v, want no_leader %v at once", c.Name(i), me, elapsed, want)
			}
		}
		for i := range c.Nodes {
			check(i, nil)
			c.Isolate(c.Name(i))
			c.Net.Heal("client", c.Name(i))
			time.Sleep(5 * time.Second)
			check(i, true)
			c.Reconnect(c.Name(i))
			time.Sleep(10 * time.Second)
			check(i, nil)
		}
	})
}
