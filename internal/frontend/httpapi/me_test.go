package httpapi_test

import (
	"testing"
	"testing/synctest"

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
