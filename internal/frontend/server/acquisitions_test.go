package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A flood has 50 acquisitions in progress, and one more waiting than a node accepts unthrottled.
const floodAdmitted, floodLimit, floodSize = 50, 256, 307

// flood blocks commits, and sends acquisitions from a client that ignores Throttle. Those above
// floodAdmitted wait at the overload gate.
func (cluster *testCluster) flood() (*testClient, wire.Ref) {
	cluster.t.Helper()
	c := cluster.connect(0)
	ref := c.openSession(1)
	cluster.update(func() { cluster.nodes[0].blockCommits = true })
	for n := range uint64(floodSize) {
		c.send(c.newAcquire(ref, n+1, 0, fmt.Sprintf("<%d>", n+1)))
		synctest.Wait()
		if n+1 == floodAdmitted {
			time.Sleep(time.Second)
		}
	}
	if got := expect[*wire.Throttle](c).Limit; got != floodLimit {
		cluster.t.Errorf("got the limit %d, want %d", got, floodLimit)
	}
	return c, ref
}

func TestReleasesAndOtherClientsOvertakeFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		other := cluster.connect(0)
		otherRef := other.openSession(2)
		c, ref := cluster.flood()
		c.send(&wire.Release{ID: c.nextID(), Request: wire.Request{Session: ref, Seq: 999}, Name: "freed", Token: 1})
		for n := range uint64(3) {
			other.send(other.newAcquire(otherRef, n+1, 0, fmt.Sprint("other", n)))
		}
		synctest.Wait()
		if cluster.proposalIndex("freed") < 0 || cluster.proposalIndex("other0") < 0 {
			t.Error("a release or the only request of a connection waits behind the flood")
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		time.Sleep(time.Second)
		if i := cluster.proposalIndex("other2"); i < 0 || i > cluster.proposalIndex("<55>") {
			t.Errorf("the other client's last request is proposal %d, want it to take turns with the flood", i)
		}
		for n := 1; n < floodSize; n++ {
			if cluster.proposalIndex(fmt.Sprintf("<%d>", n)) > cluster.proposalIndex(fmt.Sprintf("<%d>", n+1)) {
				t.Errorf("request %d was overtaken by the next one", n)
			}
		}
	})
}

func TestWaitingAcquisitionsCostNoExtraEntries(t *testing.T) {
	const sent = floodSize
	for name, test := range map[string]struct {
		act              func(c *testClient, ref wire.Ref)
		replies, entries int
	}{
		"retry": {func(c *testClient, ref wire.Ref) { c.send(c.newAcquire(ref, 70, 0, "<70>")) }, sent + 1, sent},
		"cancel": {func(c *testClient, ref wire.Ref) {
			request := wire.Request{Session: ref, Seq: 1000}
			c.send(&wire.Cancel{ID: c.nextID(), Request: request, Target: 70, Name: "<70>"})
			for range 2 {
				if f := expect[*wire.Failure](c); f.Code != wire.Overloaded || !f.NoEffect {
					c.t.Errorf("got %+v, want Overloaded without effect", f)
				}
			}
		}, sent - 1, sent - 1},
		"disconnect": {func(c *testClient, _ wire.Ref) { _ = c.conn.Close() }, 0, floodAdmitted},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 1)
				c, ref := cluster.flood()
				test.act(c, ref)
				synctest.Wait()
				cluster.update(func() { cluster.nodes[0].blockCommits = false })
				for range test.replies {
					if r := expect[*wire.Reply](c); r.Outcome.Code != wire.Granted {
						t.Fatalf("got %+v, want Granted", r)
					}
				}
				time.Sleep(time.Second)
				proposals := withLock(cluster, func() int { return len(cluster.nodes[0].proposals) })
				if got := proposals - cluster.proposalIndex("<1>"); got != test.entries {
					t.Errorf("got %d log entries, want %d", got, test.entries)
				}
			})
		})
	}
}
