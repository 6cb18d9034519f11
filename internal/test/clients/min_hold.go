//go:build unix

package clients

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func withMinHold(r Request, d time.Duration) Request {
	r.AtLeastMillis = d.Milliseconds()
	return r
}

func minHold(fx *fixture) {
	d := fx.connect(longTTL)
	request := nonBlocking(withMinHold(lock("a"), time.Hour))
	hold := d.call(request)
	d.release(hold)
	checkEqual(fx, "held after the release", d.held(hold), false)
	checkEqual(fx, "token that blocks the lock", fx.holder("a").Token, hold.Token)
	checkEqual(fx, "the lock is blocked for longer than the TTL", fx.holder("a").Left > longTTL, true)
	d.callWantError(request, "not-acquired")

	d.release(d.call(withMinHold(lock("short"), time.Second)))
	fx.lockAsOther("short")

	d.callWantError(withMinHold(lease("b", longTTL), time.Hour), "invalid")
	d.callWantError(withMinHold(lock("b"), 31*24*time.Hour), "invalid")

	hold = d.call(withMinHold(lock("b"), time.Hour))
	d.call(Request{Op: "close"})
	checkEqual(fx, "token that blocks the lock after close", fx.holder("b").Token, hold.Token)
}

// minHoldWithoutResponse loses a grant together with its session. The work has not started, so the
// grant must not block the lock for its minimum hold time.
func minHoldWithoutResponse(fx *fixture) {
	d := fx.connect(shortTTL)
	started := d.call(withMinHold(lock("started"), time.Hour))
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() == wire.TypeReply {
			return nil
		}
		return m
	})
	id := d.send(withMinHold(lock("a"), time.Hour))
	fx.awaitLock("a", 1, 0)
	lostToken := fx.holder("a").Token
	d.proxy.reset(disconnect)
	d.next(started.ID, "lost")
	fx.await("the session to expire", func() bool { return fx.holder("a").Lease != client.LeaseID{} })
	d.proxy.reset(passAll)
	checkEqual(fx, "the request got a new grant", d.wantSuccess(id).Token > lostToken, true)
	checkEqual(fx, "token of the hold whose work had started", fx.holder("started").Token, started.Token)
}
