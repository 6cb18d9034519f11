package server_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestOutdatedStateServesOnlyStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause := errors.New("n3 runs an old build")
		cluster := newTestClusterAt(t, locktable.MinVersion-1, 1, func(o *server.Options) {
			o.UpgradeError = func() error { return cause }
		})
		c := cluster.connect(0)
		ref := wire.Ref{ID: wire.ID{1}, Index: 1}
		expectRejected := func(m wire.Message) {
			t.Helper()
			c.send(m)
			if f := c.expectFailure(); f.Code != wire.NoLeader || !f.NoEffect || f.Text != cause.Error() {
				t.Errorf("%v: got %+v, want NoLeader with the cause", m.Type(), f)
			}
		}
		expectRejected(c.newAcquire(ref, 1, 0, "a"))
		expectRejected(&wire.Get{ID: c.nextID(), Name: "a", Stale: true})
		c.send(&wire.Status{ID: c.nextID()})
		if got := expect[*wire.StatusReply](c).ClusterVersion; got != locktable.MinVersion-1 {
			t.Errorf("status has the cluster version %d, want %d", got, locktable.MinVersion-1)
		}
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		if g := expect[*wire.Goodbye](c); g.Code != wire.ShuttingDown || g.Text != cause.Error() {
			t.Errorf("keepalive: got %+v, want ShuttingDown with the cause", g)
		}

		c = cluster.connect(0)
		cluster.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MinVersion}))
		c.call(c.newAcquire(c.openSession(1), 1, 0, "a"), wire.Granted)
	})
}

// A new cluster reaches the newest version a moment after its start, so its first commands must be
// retried. The rejection is final only while a member runs an older build.
func TestNewerCommandAwaitsVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var incompatible atomic.Pointer[[]string]
		cluster := newTestClusterAt(t, locktable.MinVersion, 1, func(o *server.Options) {
			o.IncompatibleMembers = func() []string { return *incompatible.Load() }
		})
		c := cluster.connect(0)
		request := &wire.SetPool{ID: c.nextID(), Name: "p", Config: locktable.PoolConfig{Count: 1}}
		for want, members := range map[wire.Code][]string{wire.Overloaded: nil, wire.Unsupported: {"n3"}} {
			incompatible.Store(&members)
			c.send(request)
			if f := c.expectFailure(); f.Code != want || !f.NoEffect {
				t.Errorf("with the incompatible members %v: got %+v, want %v", members, f, want)
			}
		}
		cluster.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionPools}))
		c.call(request, wire.OK)
	})
}
