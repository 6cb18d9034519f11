package server_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/request"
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

// TestAuditRunsOnWorker checks that the goroutine that completes a proposal, which is the Raft loop
// of a real node, does not call the audit callback.
func TestAuditRunsOnWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var records atomic.Int32
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Events.Audit = func(request.AuditRecord) { records.Add(1) }
		})
		c := cluster.connect(0)
		ref := c.openSession(1)
		synctest.Wait()
		records.Store(0)
		ctx, freeWorkers := context.WithCancel(t.Context())
		defer freeWorkers()
		server.OccupyWorkers(ctx, cluster.nodes[0].srv, synctest.Wait)
		c.send(c.newAcquire(ref, 1, 0, "a"))
		synctest.Wait()
		if n := records.Load(); n != 0 {
			t.Errorf("got %d audit records while all workers were busy, want 0", n)
		}
		freeWorkers()
		if o := c.expectReply(); o.Code != wire.Granted || records.Load() != 1 {
			t.Errorf("got %+v and %d audit records, want Granted and 1", o, records.Load())
		}
	})
}
