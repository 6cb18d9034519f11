package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// revocableHold is a hold of "a" and "b" whose session was opened through the first node.
type revocableHold struct {
	w       *world
	holder  *client
	life    wire.Life
	request *wire.Acquire
	token   uint64
}

func newRevocableHold(t *testing.T, version uint64) *revocableHold {
	t.Helper()
	h := &revocableHold{w: newWorld(t, 2)}
	h.w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: version}))
	h.holder = h.w.connect(0)
	h.life = h.holder.open(1)
	h.request = h.holder.acquire(h.life, 1, 0, "a", "b")
	h.token = h.holder.want(h.request, wire.Granted).Token
	return h
}

func (h *revocableHold) breakNow() {
	h.w.propose(locktable.Encode(&locktable.Break{Name: "b", Token: h.token, Now: true}))
}

func (h *revocableHold) breakGracefully() {
	h.w.propose(locktable.Encode(&locktable.Break{Name: "b", Token: h.token, Grace: time.Second}))
}

func (h *revocableHold) breakAndEnd() {
	h.breakGracefully()
	h.w.propose(locktable.Encode(&locktable.EndBroken{Term: 1, Name: "a", Token: h.token}))
}

// wantRevoked requires that the next message revokes the hold.
func (h *revocableHold) wantRevoked(c *client, pending bool) {
	c.t.Helper()
	r := next[*wire.Revoked](c)
	if r.Life != h.life || r.Token != h.token || r.How != locktypes.Broken || r.Pending != pending {
		c.t.Fatalf("got %+v, want a revocation of token %d with pending %t", r, h.token, pending)
	}
}

func (h *revocableHold) wantRenewed(c *client) {
	c.t.Helper()
	if a := next[*wire.KeepAliveAnswer](c); a.Verdict != wire.Renewed {
		c.t.Fatalf("got %+v, want a renewal", a)
	}
}

func TestRevocationPrecedesKeepAliveOnNewConnection(t *testing.T) {
	ends := map[string]func(*revocableHold){
		"now": (*revocableHold).breakNow, "graceful": (*revocableHold).breakAndEnd,
	}
	for name, end := range ends {
		for version := uint64(locktable.VersionSteering); version <= locktable.VersionMax; version++ {
			t.Run(fmt.Sprintf("%s/version %d", name, version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h := newRevocableHold(t, version)
					end(h)
					h.w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}))
					for node := range 2 {
						c := h.w.connect(node)
						c.send(&wire.KeepAlive{Life: h.life, Number: uint64(1 + node)})
						h.wantRevoked(c, false)
						h.wantRenewed(c)
					}
				})
			})
		}
	}
}

func TestRevocationSurvivesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t, locktable.VersionMinHold)
		follower := h.w.nodes[1]
		h.w.set(func() { follower.held = true })
		h.breakNow()
		follower.install(h.w.nodes[0])
		c := h.w.connect(1)
		c.send(&wire.KeepAlive{Life: h.life, Number: 1})
		h.wantRevoked(c, false)
		h.wantRenewed(c)
	})
}

func TestExpiredRevocationIsNotSent(t *testing.T) {
	for _, version := range []uint64{locktable.VersionAccounts, locktable.VersionMinHold} {
		synctest.Test(t, func(t *testing.T) {
			h := newRevocableHold(t, version)
			h.breakNow()
			time.Sleep(locktable.RevocationRetention)
			c := h.w.connect(1)
			c.open(2) // any entry advances the cluster time
			c.send(&wire.KeepAlive{Life: h.life, Number: 1})
			h.wantRenewed(c)
		})
	}
}

func TestReplayedGrantOfBrokenHoldIsRevoked(t *testing.T) {
	for _, pending := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newRevocableHold(t, locktable.VersionMinHold)
			if pending {
				h.breakGracefully()
			} else {
				h.breakNow()
			}
			c := h.holder
			h.wantRevoked(c, pending) // once for each name
			h.wantRevoked(c, pending)

			c.send(h.request)
			h.wantRevoked(c, pending)
			if o := c.reply(); o.Code != wire.Granted || o.Token != h.token {
				t.Fatalf("got %+v, want the original grant", o)
			}
			h.wantRevoked(c, pending)
			c.want(c.acquire(h.life, 2, 0, "other"), wire.Granted)
			c.quiet(time.Second)
		})
	}
}

func TestReplayedGrantIsRevokedAfterBreakOfOlderHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older := newRevocableHold(t, locktable.VersionMinHold)
		c, newer := older.holder, *older
		newer.request = c.acquire(older.life, 2, 0, "c")
		newer.token = c.want(newer.request, wire.Granted).Token
		newer.w.propose(locktable.Encode(&locktable.Break{Name: "c", Token: newer.token, Now: true}))
		newer.wantRevoked(c, false)
		older.breakNow()
		older.wantRevoked(c, false) // once for each name
		older.wantRevoked(c, false)

		c.send(newer.request)
		newer.wantRevoked(c, false)
	})
}

// A request for another life of the same session ID ends the subscription while a keepalive is in
// flight. The break that follows is not sent, so the confirmation must not be sent either.
func TestKeepAliveIsNotConfirmedWithoutSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t, locktable.VersionMinHold)
		leader, c := h.w.nodes[0], h.holder
		h.w.set(func() { leader.mute = true })
		c.send(&wire.KeepAlive{Life: h.life, Number: 1})
		c.want(c.release(wire.Life{ID: h.life.ID, Index: h.life.Index + 100}, 1, "a", 1), wire.SessionUnknown)
		h.breakNow()
		h.w.set(func() { leader.mute = false })
		leader.answer(get(h.w, func() []session.KeepAlive { return leader.took[0] }))
		c.quiet(time.Second)

		c.send(&wire.KeepAlive{Life: h.life, Number: 2})
		h.wantRevoked(c, false)
		h.wantRenewed(c)
	})
}

func TestMinHoldNeedsClusterVersion5(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t, locktable.VersionAccounts)
		c := h.w.connect(1)
		request := c.acquire(h.life, 2, 0, "job")
		request.MinHold = time.Minute
		c.send(request)
		if f := c.failure(); f.Code != wire.Unsupported || !f.Known {
			t.Fatalf("got %+v, want a definite Unsupported", f)
		}

		h.w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMinHold}))
		token := c.want(request, wire.Granted).Token
		c.want(c.release(h.life, 3, "job", token), wire.OK)
		c.want(c.acquire(h.life, 4, 0, "job"), wire.Held)
		time.Sleep(time.Minute)
		c = h.w.connect(0)
		c.want(c.acquire(h.life, 5, 0, "job"), wire.Granted)
	})
}
