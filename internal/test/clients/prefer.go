//go:build unix

package clients

import (
	"slices"
	"sync/atomic"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// lockThrough connects a client that knows only the given node, and acquires a lock. It returns
// whether the leader received the request. The addresses of the unreachable nodes accept
// connections but never respond.
func (fx *fixture) lockThrough(node int, prefer string, unreachable ...int) (usedLeader bool) {
	fx.Helper()
	d := fx.startDriver()
	var used atomic.Int64
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if slices.Contains(unreachable, c.node) {
			return nil
		}
		if m.Type() == wire.TypeAcquire {
			used.Store(int64(c.node))
		}
		return m
	})
	connect := d.connectRequest(longTTL)
	connect.Endpoints, connect.Prefer = connect.Endpoints[node:node+1], prefer
	d.call(connect)
	d.release(d.call(lock("a")))
	return int(used.Load()) == fx.cluster.MustLeader()
}

func preferredNode(fx *fixture) {
	leader := fx.cluster.MustLeader()
	follower := (leader + 1) % len(fx.cluster.Endpoints())
	fx.lockThrough(follower, "", leader) // succeeds without the leader's address
	// A client stays where it is if a handshake is slow, so this can take several clients.
	fx.await("a client to move to the leader", func() bool {
		return fx.lockThrough((fx.cluster.MustLeader()+1)%len(fx.cluster.Endpoints()), "")
	})
	fx.await("a client to leave the leader", func() bool {
		return !fx.lockThrough(fx.cluster.MustLeader(), "learners")
	})
}
