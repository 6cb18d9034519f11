//go:build unix

package clients

import (
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func leaseOutlivesClient(fx *fixture) {
	first := fx.connect(longTTL)
	blocker := fx.lockAsOther("a")
	first.callWantError(nonBlocking(lease("a", longTTL)), "not-acquired")
	waiter := first.send(lease("a", longTTL))
	fx.awaitLock("a", 1, 1)
	fx.unlockAsOther(blocker)
	grant := first.wantSuccess(waiter)
	checkEqual(fx, "held", first.held(grant), true)
	first.call(Request{Op: "close"})
	checkEqual(fx, "reference", grant.Ref,
		client.LeaseRef{Name: "a", ID: fx.holder("a").Lease, Token: grant.Token}.String())

	d := fx.connect(longTTL)
	adopt := Request{Op: "adopt", Ref: grant.Ref}
	adoptedLease, staleLease := d.call(adopt), d.call(adopt)
	d.call(Request{Op: "renew", TargetID: adoptedLease.ID, TTLMillis: time.Hour.Milliseconds()})
	checkEqual(fx, "renewal extended the deadline", fx.holder("a").Left > longTTL, true)
	takenLease := d.call(Request{Op: "take", TargetID: adoptedLease.ID, TTLMillis: longTTL.Milliseconds()})
	checkEqual(fx, "token after the takeover", takenLease.Token, fx.holder("a").Token)
	checkEqual(fx, "the old lease is held", d.held(adoptedLease), false)
	d.callWantError(Request{Op: "renew", TargetID: staleLease.ID, TTLMillis: longTTL.Milliseconds()}, "not-held")
	d.release(takenLease)
	checkEqual(fx, "holders after the release", fx.info("a").Held, 0)
}

func leaseExpires(fx *fixture) {
	d := fx.connect(longTTL)
	grant := d.call(lease("a", shortTTL))
	d.proxy.setFilter(dropAll)
	fx.lockAsOther("a")
	checkEqual(fx, "held after another client acquired the lock", d.held(grant), false)
}

// sendDropped sends a takeover or release, which the proxy drops along with its retries. It returns
// once the proxy has received the request.
func (d *driver) sendDropped(r Request) int {
	d.fixture.Helper()
	var sent atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() != wire.TypeTakeLease && m.Type() != wire.TypeReleaseLease {
			return m
		}
		sent.Store(true)
		return nil
	})
	id := d.send(r)
	d.fixture.await("the request to "+r.Op, sent.Load)
	return id
}

// leaseEndsBeforeRequest checks that a lease ends locally before its takeover or release is sent.
// Without a response, the client cannot determine whether the request took effect.
func leaseEndsBeforeRequest(fx *fixture) {
	d := fx.connect(longTTL)
	for _, op := range []string{"take", "release"} {
		for _, method := range []string{"directly", "by reference"} {
			name := op + " " + method
			grant := d.call(lease(name, longTTL))
			target := grant
			if method == "by reference" {
				target = d.call(Request{Op: "adopt", Ref: grant.Ref})
			}
			pending := d.sendDropped(Request{Op: op, TargetID: target.ID, TTLMillis: longTTL.Milliseconds()})
			checkEqual(fx, name+": held", d.held(grant), false)
			d.proxy.reset(passAll)
			d.wantSuccess(pending)
		}
	}
}

// renewalDuringLeaseEnd renews a lease by reference while its takeover or release is in flight. The
// node accepts the renewal, but the pending request can end the lease at any moment.
func renewalDuringLeaseEnd(fx *fixture) {
	d := fx.connect(longTTL)
	for _, op := range []string{"take", "release"} {
		grant := d.call(lease(op, longTTL))
		pending := d.sendDropped(Request{Op: op, TargetID: grant.ID, TTLMillis: longTTL.Milliseconds()})
		adoptedLease := d.call(Request{Op: "adopt", Ref: grant.Ref})
		renewal := d.send(Request{Op: "renew", TargetID: adoptedLease.ID, TTLMillis: longTTL.Milliseconds()})
		if d.next(renewal, "").Error == "" {
			checkEqual(fx, op+": the renewed lease is held", d.held(adoptedLease), false)
		}
		d.proxy.reset(passAll)
		d.wantSuccess(pending)
	}
}

// leaseGrantedToLostSession withholds the grant of a lease until the session that requested it has
// expired. The lease outlives that session, so the client must find it and return it.
func leaseGrantedToLostSession(fx *fixture) {
	d := fx.connect(shortTTL)
	d.call(lock("witness"))
	var isSent atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() == wire.TypeAcquire {
			isSent.Store(true)
		} else if isSent.Load() {
			return nil
		}
		return m
	})
	request := d.send(Request{Op: "lease", Name: "a", TTLMillis: longTTL.Milliseconds(), Slots: 2, Count: 2})
	fx.awaitLock("a", 1, 0)
	fx.awaitLock("witness", 0, 0)
	d.proxy.reset(passAll)
	checkEqual(fx, "held", d.held(d.wantSuccess(request)), true)
}

func leaseOfSeveralNames(fx *fixture) {
	d := fx.connect(longTTL)
	request := Request{Op: "lease", Names: []string{"a", "b"}, TTLMillis: longTTL.Milliseconds()}
	blocker := fx.lockAsOther("b")
	d.callWantError(nonBlocking(request), "not-acquired")
	checkEqual(fx, "holders of the free name", fx.info("a").Held, 0)
	fx.unlockAsOther(blocker)
	grant := d.call(request)
	takenLease := d.call(Request{Op: "take", TargetID: grant.ID, TTLMillis: longTTL.Milliseconds()})
	for _, name := range request.Names {
		checkEqual(fx, "token of "+name, fx.holder(name).Token, takenLease.Token)
	}
	d.release(takenLease)
	checkEqual(fx, "holders after the release", fx.info("a").Held+fx.info("b").Held, 0)
}

func leaseValue(fx *fixture) {
	owner, d := fx.connect(longTTL), fx.connect(longTTL)
	grant := owner.call(lease("a", longTTL))
	owner.call(Request{Op: "set_value", TargetID: grant.ID, Value: "one"})
	checkEqual(fx, "value", string(fx.holder("a").Value), "one")
	adoptedLease := d.call(Request{Op: "adopt", Ref: grant.Ref})
	d.call(Request{Op: "set_value", TargetID: adoptedLease.ID, Value: "two"})
	checkEqual(fx, "value set by reference", string(fx.holder("a").Value), "two")
	d.release(adoptedLease)
	owner.callWantError(Request{Op: "set_value", TargetID: grant.ID, Value: "three"}, "not-held")
	checkEqual(fx, "held after the cluster reported the end", owner.held(grant), false)
}

// leaseFloorByReference checks that a shared lease keeps its floor in a client that has only its
// reference. A resource would reject the first reader if it used the second one's token instead.
func leaseFloorByReference(fx *fixture) {
	owner := fx.connect(longTTL)
	request := lease("a", longTTL)
	request.Shared = true
	first, second := owner.call(request), owner.call(request)
	checkEqual(fx, "floor of the second reader", second.Floor, first.Token)
	for _, d := range []*driver{owner, fx.connect(longTTL)} {
		adoptedLease := d.call(Request{Op: "adopt", Ref: second.Ref})
		renewed := d.call(Request{Op: "renew", TargetID: adoptedLease.ID, TTLMillis: longTTL.Milliseconds()})
		checkEqual(fx, "floor after a renewal by reference", renewed.Floor, second.Floor)
	}
	taken := owner.call(Request{Op: "take", TargetID: second.ID, TTLMillis: longTTL.Milliseconds()})
	checkEqual(fx, "floor after a takeover", taken.Floor, second.Floor)
}
