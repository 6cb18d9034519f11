package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// revocableHold is a hold of "a" and "b" whose session was opened through the first node.
type revocableHold struct {
	cluster *testCluster
	holder  *testClient
	ref     wire.Ref
	request *wire.Acquire
	token   uint64
}

func newRevocableHold(t *testing.T) *revocableHold {
	t.Helper()
	h := &revocableHold{cluster: newTestCluster(t, 2)}
	h.holder = h.cluster.connect(0)
	h.ref = h.holder.openSession(1)
	h.request = h.holder.newAcquire(h.ref, 1, 0, "a", "b")
	h.token = h.holder.call(h.request, wire.Granted).Token
	return h
}

func (h *revocableHold) breakNow() {
	h.cluster.propose(locktable.Encode(&locktable.Break{Name: "b", Token: h.token, Now: true}))
}

func (h *revocableHold) breakGracefully() {
	h.cluster.propose(locktable.Encode(&locktable.Break{Name: "b", Token: h.token, Grace: time.Second}))
}

func (h *revocableHold) breakAndEnd() {
	h.breakGracefully()
	h.cluster.propose(locktable.Encode(&locktable.EndBroken{Term: 1, Name: "a", Token: h.token}))
}

// expectRevoked requires that the next message revokes the hold.
func (h *revocableHold) expectRevoked(c *testClient, pending bool) {
	c.t.Helper()
	r := expect[*wire.Revoked](c)
	if r.Session != h.ref || r.Token != h.token || r.EndReason != locktypes.Broken || r.Pending != pending {
		c.t.Fatalf("got %+v, want a revocation of token %d with pending %t", r, h.token, pending)
	}
}

func (h *revocableHold) expectRenewed(c *testClient) {
	c.t.Helper()
	if a := expect[*wire.KeepAliveResponse](c); a.Result != wire.Renewed {
		c.t.Fatalf("got %+v, want a renewal", a)
	}
}

func TestRevocationPrecedesKeepAliveOnNewConnection(t *testing.T) {
	breakFuncs := map[string]func(*revocableHold){
		"now": (*revocableHold).breakNow, "graceful": (*revocableHold).breakAndEnd,
	}
	for name, breakHold := range breakFuncs {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newRevocableHold(t)
				breakHold(h)
				for node := range 2 {
					c := h.cluster.connect(node)
					c.send(&wire.KeepAlive{Session: h.ref, Number: uint64(1 + node)})
					h.expectRevoked(c, false)
					h.expectRenewed(c)
				}
			})
		})
	}
}

func TestRevocationSurvivesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		follower := h.cluster.nodes[1]
		h.cluster.update(func() { follower.paused = true })
		h.breakNow()
		follower.installSnapshot(h.cluster.nodes[0])
		c := h.cluster.connect(1)
		c.send(&wire.KeepAlive{Session: h.ref, Number: 1})
		h.expectRevoked(c, false)
		h.expectRenewed(c)
	})
}

func TestExpiredRevocationIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		h.breakNow()
		time.Sleep(locktable.RevocationRetention)
		c := h.cluster.connect(1)
		c.openSession(2) // any entry advances the cluster time
		c.send(&wire.KeepAlive{Session: h.ref, Number: 1})
		h.expectRenewed(c)
	})
}

func TestReplayedGrantOfBrokenHoldIsRevoked(t *testing.T) {
	for _, pending := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newRevocableHold(t)
			if pending {
				h.breakGracefully()
			} else {
				h.breakNow()
			}
			c := h.holder
			h.expectRevoked(c, pending) // once for each name
			h.expectRevoked(c, pending)

			c.send(h.request)
			h.expectRevoked(c, pending)
			if o := c.expectReply(); o.Code != wire.Granted || o.Token != h.token {
				t.Fatalf("got %+v, want the original grant", o)
			}
			h.expectRevoked(c, pending)
			c.call(c.newAcquire(h.ref, 2, 0, "other"), wire.Granted)
			c.expectNoMessage(time.Second)
		})
	}
}

func TestReplayedGrantIsRevokedAfterBreakOfOlderHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older := newRevocableHold(t)
		c, newer := older.holder, *older
		newer.request = c.newAcquire(older.ref, 2, 0, "c")
		newer.token = c.call(newer.request, wire.Granted).Token
		newer.cluster.propose(locktable.Encode(&locktable.Break{Name: "c", Token: newer.token, Now: true}))
		newer.expectRevoked(c, false)
		older.breakNow()
		older.expectRevoked(c, false) // once for each name
		older.expectRevoked(c, false)

		c.send(newer.request)
		newer.expectRevoked(c, false)
	})
}

// TestKeepAliveIsNotConfirmedWithoutSubscription ends the subscription while a keepalive is in
// flight. It does so by sending a request with the session's ID and a wrong index. The connection
// then misses a break, so it must not receive the keepalive confirmation either.
func TestKeepAliveIsNotConfirmedWithoutSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		leader, c := h.cluster.nodes[0], h.holder
		h.cluster.update(func() { leader.ignoreKeepAlives = true })
		c.send(&wire.KeepAlive{Session: h.ref, Number: 1})
		c.call(c.newRelease(wire.Ref{ID: h.ref.ID, Index: h.ref.Index + 100}, 1, "a", 1), wire.SessionUnknown)
		h.breakNow()
		h.cluster.update(func() { leader.ignoreKeepAlives = false })
		leader.confirmKeepAlives(withLock(h.cluster, func() []session.KeepAlive { return leader.keepAliveBatches[0] }))
		c.expectNoMessage(time.Second)

		c.send(&wire.KeepAlive{Session: h.ref, Number: 2})
		h.expectRevoked(c, false)
		h.expectRenewed(c)
	})
}

func TestMinHoldOutlastsRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		c := h.cluster.connect(1)
		request := c.newAcquire(h.ref, 2, 0, "job")
		request.MinHold = time.Minute
		token := c.call(request, wire.Granted).Token
		c.call(c.newRelease(h.ref, 3, "job", token), wire.OK)
		c.call(c.newAcquire(h.ref, 4, 0, "job"), wire.Held)
		time.Sleep(time.Minute)
		c = h.cluster.connect(0)
		c.call(c.newAcquire(h.ref, 5, 0, "job"), wire.Granted)
	})
}
