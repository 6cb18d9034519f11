package server_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A follower that is only behind keeps its clients, because it will catch up.
func TestStalledFollowerDisconnectsSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		follower, c := cluster.nodes[1], cluster.connect(1)
		ref := c.openSession(1)
		cluster.update(func() { follower.paused = true })
		cluster.connect(0).openSession(2)
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		c.expectNoMessage(5 * time.Second)

		cluster.update(func() { follower.diskStall = time.Second })
		if bye := expect[*wire.Goodbye](c); bye.Code != wire.OutOfSync || !strings.Contains(bye.Text, "disk") {
			t.Errorf("got Goodbye %v %q, want OutOfSync because of the disk", bye.Code, bye.Text)
		}
	})
}

func TestCongestedLeaderRejectsCommandsButConfirmsKeepAlives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].congested = true })
		c.send(c.newAcquire(ref, 1, 0, "a"))
		if f := c.expectFailure(); f.Code != wire.Overloaded || !f.NoEffect || !strings.Contains(f.Text, "disk") {
			t.Errorf("got %+v, want Overloaded because of the disk", f)
		}
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		if resp := expect[*wire.KeepAliveResponse](c); resp.Result != wire.Renewed {
			t.Errorf("got result %v, want Renewed", resp.Result)
		}
	})
}
