package server_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// Liveness implements [server.LocalLeader]. It reports each session as connected, with a keepalive
// age that identifies the session. Like a real leader, it requires the private ref.
func (n *testNode) Liveness(refs []session.Ref) (list []session.Liveness) {
	if _, isLeader := n.Clock(); !isLeader {
		return nil
	}
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	for _, ref := range refs {
		var l session.Liveness
		if _, _, ok := n.table.Session(ref); ok {
			l = session.Liveness{State: session.LivenessConnected, KeepAliveAge: time.Duration(ref.Index)}
		}
		list = append(list, l)
	}
	return list
}

// fakeLiveness returns the liveness that testNode reports for a session.
func fakeLiveness(ref wire.Ref) wire.Liveness {
	return wire.Liveness{State: locktypes.Connected, KeepAliveAge: time.Duration(ref.Index)}
}

// getWithLiveness reads the lock "a".
func (c *testClient) getWithLiveness(stale bool) *wire.LockReply {
	c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 10, Stale: stale, WithLiveness: true})
	return expect[*wire.LockReply](c)
}

func TestLivenessFromAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(0)
		holder, waiter := c.openSession(1), c.openSession(2)
		c.call(c.newAcquire(holder, 1, 0, "a"), wire.Granted)
		c.call(c.newAcquire(waiter, 1, wire.Forever, "a"), wire.Queued)
		entries := withLock(cluster, func() int { return len(cluster.entries) })
		synctest.Wait()
		for node := range 2 {
			r := cluster.connect(node)
			lock := r.getWithLiveness(false).Lock
			r.send(&wire.ListSessions{ID: r.nextID(), WithLiveness: true})
			sessions := expect[*wire.SessionReply](r).Sessions
			r.send(&wire.GetSession{ID: r.nextID(), Session: waiter, WithLiveness: true})
			one := expect[*wire.SessionReply](r).Sessions
			r.send(&wire.Get{ID: r.nextID(), Name: "a", MaxEntries: 10})
			plain := expect[*wire.LockReply](r).Lock
			for name, test := range map[string]struct{ got, want wire.Liveness }{
				"holder":        {lock.Holders[0].Liveness, fakeLiveness(holder)},
				"waiter":        {lock.Waiters[0].Liveness, fakeLiveness(waiter)},
				"ListSessions":  {sessions[1].Liveness, fakeLiveness(waiter)},
				"GetSession":    {one[0].Liveness, fakeLiveness(waiter)},
				"not requested": {plain.Holders[0].Liveness, wire.Liveness{}},
			} {
				if test.got != test.want {
					t.Errorf("node %d, %s: got %+v, want %+v", node, name, test.got, test.want)
				}
			}
		}
		if got := withLock(cluster, func() int { return len(cluster.entries) }); got != entries {
			t.Errorf("the queries added %d log entries", got-entries)
		}
	})
}

func TestAgesOnFollowerOfIdleCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(0)
		c.call(c.newAcquire(c.openSession(1), 1, 0, "a"), wire.Granted)
		checkAge := func(stale bool, want time.Duration) {
			t.Helper()
			r := cluster.connect(1)
			r.send(&wire.Get{ID: r.nextID(), Name: "a", MaxEntries: 1, Stale: stale})
			reply := expect[*wire.LockReply](r)
			if got := reply.Clock - reply.Lock.Holders[0].GrantedAt; got != want {
				t.Errorf("stale=%v: the hold's age is %v, want %v", stale, got, want)
			}
		}
		time.Sleep(time.Minute)
		checkAge(false, time.Minute)
		cluster.setLeader(-1)
		time.Sleep(time.Minute)
		checkAge(true, 2*time.Minute)
		if got := cluster.connect(1).getWithLiveness(true).Lock.Holders[0].Liveness; got != (wire.Liveness{}) {
			t.Errorf("liveness without a leader is %+v, want unknown", got)
		}
	})
}

// oldLeaderConn changes the type of GetLiveness frames to an unassigned one while old is set. The
// leader then ignores them.
type oldLeaderConn struct {
	net.Conn
	old *atomic.Bool
}

func (c oldLeaderConn) Write(b []byte) (int, error) {
	const lengthSize, unassignedType = 4, 0x7f
	for rest := b; len(rest) > 0; rest = rest[lengthSize+binary.BigEndian.Uint32(rest):] {
		if c.old.Load() && wire.Type(rest[lengthSize]) == wire.TypeGetLiveness {
			rest[lengthSize] = unassignedType
		}
	}
	return c.Conn.Write(b)
}

func TestLivenessWithOldLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var old atomic.Bool
		old.Store(true)
		cluster := newTestCluster(t, 2, func(o *server.Options) {
			dial := o.Dial
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				c, err := dial(ctx, address)
				return oldLeaderConn{c, &old}, err
			}
		})
		c := cluster.connect(1)
		holder := c.openSession(1)
		c.call(c.newAcquire(holder, 1, 0, "a"), wire.Granted)
		start := time.Now()
		for range 5 {
			if got := c.getWithLiveness(false).Lock.Holders[0].Liveness; got != (wire.Liveness{}) {
				t.Errorf("got %+v, want unknown", got)
			}
		}
		if got, want := time.Since(start), 500*time.Millisecond; got != want {
			t.Errorf("five queries took %v, want one timeout of %v", got, want)
		}
		c.call(c.newAcquire(holder, 2, 0, "b"), wire.Granted)

		// A leader that was only slow is used again after it has responded to a probe.
		old.Store(false)
		time.Sleep(time.Second)
		c.getWithLiveness(false)
		synctest.Wait()
		if got := c.getWithLiveness(false).Lock.Holders[0].Liveness; got != fakeLiveness(holder) {
			t.Errorf("after the leader recovered: got %+v, want %+v", got, fakeLiveness(holder))
		}
	})
}

func TestLeaseLivenessFollowsRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		acquire := c.newAcquire(c.openSession(1), 1, 0, "a")
		acquire.Lease, acquire.LeaseTTL = wire.ID{9}, time.Minute
		token := c.call(acquire, wire.Granted).Token
		for _, step := range []struct{ renewal, wantExpiry time.Duration }{
			{0, 50 * time.Second}, // no renewal
			{time.Minute, 50 * time.Second},
			{time.Hour, time.Hour - 10*time.Second},
			{time.Minute, time.Hour - 20*time.Second}, // does not extend the lease
		} {
			if step.renewal != 0 {
				renew := &wire.RenewLease{ID: c.nextID(), Name: "a", Lease: wire.ID{9}, Token: token, TTL: step.renewal}
				c.call(renew, wire.OK)
			}
			time.Sleep(10 * time.Second)
			want := wire.Liveness{State: locktypes.Leased, KeepAliveAge: 10 * time.Second, ExpiresIn: step.wantExpiry}
			if got := c.getWithLiveness(false).Lock.Holders[0].Liveness; got != want {
				t.Errorf("after a renewal for %v: got %+v, want %+v", step.renewal, got, want)
			}
		}
	})
}
