package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestEndedLeasesAreUnsubscribed checks that an ended lease no longer counts toward a connection's
// limit on lease subscriptions. It acquires and ends more leases than that limit allows, and then
// checks that the connection still receives the revocation of a new lease.
func TestEndedLeasesAreUnsubscribed(t *testing.T) {
	tier.Full(t)
	const leases = 1100
	for name, endLease := range map[string]func(c, other *testClient, grant wire.Outcome){
		"expired": func(c, other *testClient, _ wire.Outcome) {
			time.Sleep(1100 * time.Millisecond)
			synctest.Wait()
			other.call(&wire.RenewLease{ID: other.nextID(), Name: "other", Lease: wire.ID{1}, Token: 1, TTL: time.Hour},
				wire.Gone)
			expect[*wire.Revoked](c)
		},
		"handed over": func(c, other *testClient, grant wire.Outcome) {
			takeover := other.call(&wire.TakeLease{
				ID: other.nextID(), Name: "l", Lease: wire.ID{1}, Token: grant.Token,
				NewLease: wire.ID{2}, TTL: time.Hour,
			}, wire.Granted)
			other.call(&wire.ReleaseLease{ID: other.nextID(), Name: "l", Lease: wire.ID{2}, Token: takeover.Token},
				wire.OK)
			expect[*wire.Revoked](c)
		},
		"released elsewhere": func(_, other *testClient, grant wire.Outcome) {
			other.call(&wire.ReleaseLease{ID: other.nextID(), Name: "l", Lease: wire.ID{1}, Token: grant.Token},
				wire.OK)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c, other := cluster.connect(0), cluster.connect(1)
				ref := c.openSessionWith(1, 10*time.Minute, 0)
				acquire := func(seq uint64) wire.Outcome {
					a := c.newAcquire(ref, seq, 0, "l")
					a.Request.Acked, a.Lease, a.LeaseTTL = seq-1, wire.ID{1}, time.Second
					return c.call(a, wire.Granted)
				}
				for seq := range uint64(leases) {
					endLease(c, other, acquire(seq+1))
				}
				grant := acquire(leases + 1)
				other.call(&wire.TakeLease{
					ID:       other.nextID(),
					Name:     "l",
					Lease:    wire.ID{1},
					Token:    grant.Token,
					NewLease: wire.ID{2},
					TTL:      time.Hour,
				}, wire.Granted)
				if event := expect[*wire.Revoked](c); event.Token != grant.Token {
					t.Errorf("got revocation of token %d, want %d", event.Token, grant.Token)
				}
			})
		})
	}
}

func TestShortLeaseAndDelayedRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		c := h.cluster.connect(1)
		acquire := c.newAcquire(h.ref, 2, 0, "job")
		acquire.Lease, acquire.LeaseTTL = wire.ID{1}, time.Hour
		token := c.call(acquire, wire.Granted).Token
		short := c.newAcquire(h.ref, 3, 0, "short")
		short.Lease, short.LeaseTTL = wire.ID{2}, 5*time.Millisecond
		c.call(short, wire.Granted)
		id := acquire.Lease
		c.call(&wire.RenewLease{ID: c.nextID(), Name: "job", Lease: id, Token: token, TTL: time.Millisecond}, wire.OK)
		c.call(&wire.ReleaseLease{ID: c.nextID(), Name: "job", Lease: id, Token: token, After: time.Minute}, wire.OK)
		c.call(c.newAcquire(h.ref, 4, 0, "job"), wire.Held)
		time.Sleep(time.Minute)
		c = h.cluster.connect(0)
		c.call(c.newAcquire(h.ref, 5, 0, "job"), wire.Granted)
	})
}
