//go:build unix

package clients

import (
	"errors"
	"strconv"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func dropRevocations(_ *proxyConn, m wire.Message) wire.Message {
	if m.Type() == wire.TypeRevoked {
		return nil
	}
	return m
}

// delayReplies returns a filter that withholds the replies on a connection until the node has
// revoked count distinct tokens on it. It then injects additional revocations with higher tokens,
// whose number is given by extra, and finally delivers the replies. It drops later revocations,
// because a repeated one would hide that the client has forgotten the first.
//
// Other connections are not filtered from then on. A client that fails over before it has read all
// replies has released some holds, so the node never revokes count tokens on its next connection.
func delayReplies(count, extra int) filter {
	var mu sync.Mutex
	replies := map[*proxyConn][]byte{}
	revoked := map[*proxyConn]map[uint64]bool{}
	var delivered bool
	return func(c *proxyConn, m wire.Message) wire.Message {
		mu.Lock()
		defer mu.Unlock()
		if len(revoked[c]) == count {
			return dropRevocations(c, m)
		}
		if delivered {
			return m
		}
		if m.Type() == wire.TypeReply {
			replies[c] = append(replies[c], encode(m)...)
			return nil
		}
		revocation, ok := m.(*wire.Revoked)
		if !ok {
			return m
		}
		if revoked[c] == nil {
			revoked[c] = map[uint64]bool{}
		}
		revoked[c][revocation.Token] = true
		if len(revoked[c]) < count {
			return m
		}
		delivered = true
		batch := encode(m)
		for range extra {
			revocation.Token++
			batch = append(batch, encode(revocation)...)
		}
		return rawFrames{m, append(batch, replies[c]...)}
	}
}

// breakBeforeGrants breaks count holds before the client receives their grants, and checks that the
// client holds none of them afterward.
func (d *driver) breakBeforeGrants(prefix string, count, extra int) {
	fx := d.fixture
	fx.Helper()
	d.proxy.setFilter(delayReplies(count, extra))
	requests := make([]int, count)
	for i := range requests {
		requests[i] = d.send(lock(prefix + strconv.Itoa(i)))
	}
	for i := range requests {
		name := prefix + strconv.Itoa(i)
		fx.awaitLock(name, 1, 0)
		fx.must(fx.otherClient.Break(fx.stepContext(), name, fx.holder(name).Token, client.BreakOptions{}))
	}
	for _, id := range requests {
		d.wantRevoked(id)
	}
}

// wantRevoked checks that a request either reports the break or returns an ended hold.
func (d *driver) wantRevoked(id int) {
	d.fixture.Helper()
	if resp := d.next(id, ""); resp.Error == "" {
		checkEqual(d.fixture, "a broken lock is held", d.held(resp), false)
	} else if resp.Error != "broken" && resp.Error != "lost" {
		d.fixture.Fatalf("request %d: got error %q (%s), want broken or lost", id, resp.Error, resp.Message)
	}
}

func revocationsBeforeGrants(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("unrelated"))
	d.breakBeforeGrants("many/", 70, 0)
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}

// revocationStoreOverflow delivers a revocation before the corresponding grant. In between, it
// sends more unrelated revocations than a client can store.
func revocationStoreOverflow(fx *fixture) {
	d := fx.connect(longTTL)
	d.call(lock("opens the session"))
	d.breakBeforeGrants("flood/", 1, 5000)
}

// brokenWhileDisconnected breaks two holds without a grace period while the client is disconnected.
// The client has received the grant of only one of them.
func brokenWhileDisconnected(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold, hold := d.call(lock("unrelated")), d.call(lock("a"))
	blocker := fx.lockAsOther("b")
	waiter := d.send(lock("b"))
	fx.awaitLock("b", 1, 1)
	d.proxy.reset(disconnect)
	fx.unlockAsOther(blocker)
	for _, name := range []string{"a", "b"} {
		fx.must(fx.otherClient.Break(fx.stepContext(), name, fx.holder(name).Token, client.BreakOptions{Now: true}))
	}
	d.proxy.reset(passAll)
	checkEqual(fx, "cause", d.next(hold.ID, "lost").Error, "broken")
	checkEqual(fx, "held", d.held(hold), false)
	d.wantRevoked(waiter)
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}

// slotsBrokenBeforeGrant breaks a session hold and a lease of two slots before the client receives
// their grants. A repeated grant then has no slot number.
func slotsBrokenBeforeGrant(fx *fixture) {
	d := fx.connect(longTTL)
	names := []string{"hold", "lease"}
	var blockers []*client.Lock
	for _, name := range names {
		blockers = append(blockers, fx.lockAsOther(name, client.Slots(2)))
	}
	holdRequest := d.send(Request{Op: "lock", Names: []string{"hold"}, Slots: 2, Count: 2})
	leaseRequest := d.send(Request{Op: "lease", Name: "lease", TTLMillis: longTTL.Milliseconds(), Slots: 2, Count: 2})
	for _, name := range names {
		fx.awaitLock(name, 1, 1)
	}
	d.proxy.reset(disconnect)
	for i, name := range names {
		fx.unlockAsOther(blockers[i])
		fx.must(fx.otherClient.Break(fx.stepContext(), name, fx.holder(name).Token, client.BreakOptions{Now: true}))
	}
	d.proxy.reset(passAll)
	d.wantRevoked(holdRequest)
	d.wantExpiredLease(leaseRequest)
}

// withLockReportsLoss ends a lock while a function runs under the client's with-lock helper, and
// checks that the helper returns an error.
func withLockReportsLoss(fx *fixture) {
	d := fx.connect(longTTL)
	run := func(name string, body func(token uint64)) string {
		id := d.send(Request{Op: "with", Name: name})
		body(d.next(id, "entered").Token)
		d.call(Request{Op: "finish", TargetID: id})
		return d.next(id, "").Error
	}
	checkEqual(fx, "error from a normal run", run("a", func(uint64) {}), "")
	checkEqual(fx, "holders after the run", fx.info("a").Held, 0)

	// Only the response to the release reveals the break.
	d.proxy.setFilter(dropRevocations)
	got := run("b", func(token uint64) {
		fx.must(fx.otherClient.Break(fx.stepContext(), "b", token, client.BreakOptions{Now: true}))
	})
	if got != "lost" && got != "broken" && got != "not-held" {
		fx.Fatalf("error after a break: got %q, want lost, broken or not-held", got)
	}
	d.proxy.setFilter(passAll)
	// The response to close may wait for the function.
	var closing int
	witness := d.call(lock("witness"))
	got = run("c", func(uint64) {
		closing = d.send(Request{Op: "close"})
		fx.await("close to end the holds", func() bool { return !d.held(witness) })
	})
	if got != "lost" && got != "closed" {
		fx.Fatalf("error after close: got %q, want lost or closed", got)
	}
	d.wantSuccess(closing)
}

// breakOtherHold runs the client under test as the operator.
func breakOtherHold(fx *fixture) {
	d := fx.connect(longTTL)
	token := fx.lockAsOther("a").Token()
	d.callWantError(Request{Op: "break", Name: "a", Token: token + 1}, "not-held")
	d.call(Request{Op: "break", Name: "a", Token: token, Reason: "stuck", GraceMillis: time.Hour.Milliseconds()})
	pending := fx.holder("a").Broken
	checkEqual(fx, "a break is pending", pending != nil, true)
	checkEqual(fx, "default operator", pending.By, identity)
	checkEqual(fx, "reason", pending.Reason, "stuck")
	checkEqual(fx, "the grace period exceeds the TTL", time.Until(pending.Until) > longTTL, true)

	l := fx.lockAsOther("b")
	d.call(Request{Op: "break", Name: "b", Token: l.Token(), By: "on call", Now: true})
	checkEqual(fx, "holders after an immediate break", fx.info("b").Held, 0)
	fx.await("the holder to be notified", func() bool { return l.Err() != nil })
	broken, ok := errors.AsType[*client.BrokenError](l.Err())
	checkEqual(fx, "the holder received the operator's name", ok && broken.By == "on call", true)
}
