//go:build unix

package clients

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const subSecondTTL = 50 * time.Millisecond

// wantExpiredLease waits for the response to a lease request whose lease has already expired. A
// client that confirms a slow grant with a renewal reports an error instead of returning the lease.
func (d *driver) wantExpiredLease(id int) {
	d.fixture.Helper()
	if resp := d.next(id, ""); resp.Error != "" {
		checkEqual(d.fixture, "error", resp.Error, "not-held")
	} else {
		checkEqual(d.fixture, "held after another client acquired the lock", d.held(resp), false)
	}
}

func shortLease(fx *fixture) {
	d := fx.connect(longTTL)
	grant := d.call(lease("a", longTTL))
	d.call(Request{Op: "renew", TargetID: grant.ID, TTLMillis: subSecondTTL.Milliseconds()})
	checkEqual(fx, "a short renewal left the deadline unchanged", fx.holder("a").Left > time.Second, true)
	checkEqual(fx, "held after a short renewal", d.held(grant), true)

	takeover := d.send(Request{Op: "take", TargetID: grant.ID, TTLMillis: subSecondTTL.Milliseconds()})
	fx.lockAsOther("a")
	d.wantExpiredLease(takeover)
}

// shortLeaseWithLateResponse delays a grant until the lease has expired. A client that measured the
// TTL from the response would consider the lease valid.
func shortLeaseWithLateResponse(fx *fixture) {
	d := fx.connect(longTTL)
	granted, deliver := make(chan struct{}), make(chan struct{})
	reportGrant := sync.OnceFunc(func() { close(granted) })
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if reply, ok := m.(*wire.Reply); ok && reply.Outcome.Code == wire.Granted {
			reportGrant()
			select {
			case <-deliver:
			case <-fx.Context().Done():
			}
		}
		return m
	})
	request := d.send(lease("a", 500*time.Millisecond))
	select {
	case <-granted:
	case <-fx.stepContext().Done():
		fx.Fatal("the lease was not granted")
	}
	fx.lockAsOther("a")
	close(deliver)
	d.wantExpiredLease(request)
}

func releaseAfter(lease Response, delay time.Duration) Request {
	return Request{Op: "release", TargetID: lease.ID, AfterMillis: delay.Milliseconds()}
}

// checkDelayed checks that a lease of more than longTTL was released with a delay of longTTL.
func (fx *fixture) checkDelayed(name string, grant Response) {
	fx.Helper()
	h := fx.holder(name)
	checkEqual(fx, name+": token that blocks the lock", h.Token, grant.Token)
	checkEqual(fx, name+": the lock is blocked for the delay", h.Left > longTTL-stepTimeout && h.Left <= longTTL, true)
}

func delayedRelease(fx *fixture) {
	d := fx.connect(longTTL)
	for _, name := range []string{"directly", "by reference"} {
		grant := d.call(lease(name, time.Hour))
		target := grant
		if name == "by reference" {
			target = d.call(Request{Op: "adopt", Ref: grant.Ref})
		}
		d.callWantError(releaseAfter(target, 31*24*time.Hour), "invalid")
		checkEqual(fx, name+": held after an invalid delay", d.held(grant), true)
		d.call(releaseAfter(target, longTTL))
		checkEqual(fx, name+": held", d.held(grant), false)
		staleLease := d.call(Request{Op: "adopt", Ref: grant.Ref})
		d.callWantError(Request{Op: "release", TargetID: staleLease.ID}, "not-held")
		fx.checkDelayed(name, grant)
	}
	d.call(releaseAfter(d.call(lease("short", time.Hour)), subSecondTTL))
	fx.lockAsOther("short")
}

func delayedReleaseWithoutResponse(fx *fixture) {
	d := fx.connect(longTTL)
	grant := d.call(lease("a", time.Hour))
	d.callWithLostResponse(disconnect, releaseAfter(grant, longTTL))
	fx.checkDelayed("a", grant)
}
