package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestLightLoadNeedsNoWorker checks that a single client is served while all workers are busy.
func TestLightLoadNeedsNoWorker(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref := c.openSession(1)
				for _, n := range cluster.nodes {
					synctest.Wait()
					server.OccupyWorkers(t.Context(), n.srv, synctest.Wait)
				}
				o := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
				synctest.Wait()
				c.call(c.newRelease(ref, 2, "a", o.Token), wire.OK)
			})
		})
	}
}
