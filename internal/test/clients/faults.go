//go:build unix

package clients

import (
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// droppedResponses uses a moderate TTL, because the time until a failover can depend on it.
func droppedResponses(fx *fixture) { loseLockResponses(fx, 4*shortTTL, silence) }

func disconnectBeforeResponse(fx *fixture) {
	loseLeaseResponses(fx, loseLockResponses(fx, longTTL, disconnect), disconnect)
}

func interruptedResponses(fx *fixture) {
	interrupt := func(_ *proxyConn, m wire.Message) wire.Message {
		if reply, ok := m.(*wire.Reply); ok {
			return &wire.Failure{ID: reply.ID, Code: wire.Interrupted}
		}
		return m
	}
	loseLeaseResponses(fx, loseLockResponses(fx, longTTL, interrupt), interrupt)
}

// callWithLostResponse sends a request and passes its first response to the loseResponse filter.
// At that point, the command has already taken effect.
func (d *driver) callWithLostResponse(loseResponse filter, r Request) Response {
	d.fixture.Helper()
	lost := d.proxy.once(wire.TypeReply, loseResponse)
	resp := d.call(r)
	checkEqual(d.fixture, "response to "+r.Op+" was lost", lost(), true)
	return resp
}

// loseLockResponses checks that retried commands take effect exactly once. It uses a semaphore,
// because a request that took effect twice would then be visible as a second holder.
func loseLockResponses(fx *fixture, ttl time.Duration, loseResponse filter) *driver {
	d := fx.startDriver()
	d.proxy.once(wire.TypeReply, loseResponse) // the response to Open
	d.call(d.connectRequest(ttl))
	unrelatedHold := d.call(lock("unrelated"))
	hold := d.callWithLostResponse(loseResponse, Request{Op: "lock", Names: []string{"a"}, Slots: 2})
	checkEqual(fx, "token", hold.Token, fx.holder("a").Token)
	d.callWithLostResponse(loseResponse, Request{Op: "release", TargetID: hold.ID})
	checkEqual(fx, "holders after the release", fx.info("a").Held, 0)
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
	return d
}

// loseLeaseResponses checks that a lease request, a renewal and a takeover each succeed although
// their first response is lost.
func loseLeaseResponses(fx *fixture, d *driver, loseResponse filter) {
	grant := d.callWithLostResponse(loseResponse, nonBlocking(lease("b", longTTL)))
	d.callWithLostResponse(loseResponse, Request{Op: "renew", TargetID: grant.ID, TTLMillis: longTTL.Milliseconds()})
	takeover := Request{Op: "take", TargetID: grant.ID, TTLMillis: longTTL.Milliseconds()}
	takenLease := d.callWithLostResponse(loseResponse, takeover)
	checkEqual(fx, "token of the lease", takenLease.Token, fx.holder("b").Token)
}

// missedGrant closes the connection instead of delivering the WaitOver message.
func missedGrant(fx *fixture) {
	d := fx.connect(longTTL)
	blocker := fx.lockAsOther("a")
	waiter := d.send(lock("a"))
	fx.awaitLock("a", 1, 1)
	disconnected := d.proxy.once(wire.TypeWaitOver, disconnect)
	fx.unlockAsOther(blocker)
	fx.await("the grant", disconnected)
	grant := fx.holder("a").Token
	checkEqual(fx, "token", d.wantSuccess(waiter).Token, grant)
	checkEqual(fx, "waiters", fx.info("a").Waiting, 0)
}

func unresponsiveConnection(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("unrelated"))
	d.proxy.blackhole()
	checkEqual(fx, "token", d.call(lock("a")).Token, fx.holder("a").Token)
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}

// twoIsolatedNodes makes the first two nodes that the client uses appear to be partitioned from a
// larger cluster. The client must reach the third node in time.
func twoIsolatedNodes(fx *fixture) {
	d := fx.connect(3 * shortTTL)
	hold := d.call(lock("a"))
	var first, second atomic.Int64 // node indexes plus one
	var confirmed atomic.Bool
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		node := int64(c.node) + 1
		isolate := func(slot *atomic.Int64) bool { return slot.CompareAndSwap(0, node) || slot.Load() == node }
		isIsolated := isolate(&first) || isolate(&second)
		switch m := m.(type) {
		case *wire.Welcome:
			if isIsolated {
				m.Leader = 0
			}
		case *wire.KeepAliveResponse:
			if isIsolated {
				return nil
			}
			confirmed.Store(true)
		}
		return m
	})
	fx.await("a confirmation from the third node", confirmed.Load)
	checkEqual(fx, "held", d.held(hold), true)
}

// killedNodes crashes each node in turn, including the leader and the client's node. It checks that
// a hold, a queue position and a watch all survive.
func killedNodes(fx *fixture) {
	d := fx.connect(longTTL)
	hold := d.call(lock("a"))
	waiter := d.send(lock("a"))
	fx.awaitLock("a", 1, 1)
	before := fx.info("a").Waiters[0]
	watch := d.startWatch("w")
	for node := range fx.cluster.Endpoints() {
		fx.cluster.Crash(node)
		temporary := d.call(lock("w"))
		d.release(temporary)
		d.wantGrantAndRelease(watch, "w", temporary.Token)
		fx.cluster.Run(node)
		fx.cluster.WaitReady()
	}
	checkEqual(fx, "held", d.held(hold), true)
	fx.awaitLock("a", 1, 1)
	checkEqual(fx, "sequence number of the waiting request", fx.info("a").Waiters[0].Seq, before.Seq)
	d.release(hold)
	checkEqual(fx, "the waiter's token", d.wantSuccess(waiter).Token, fx.holder("a").Token)
}

// lateRejection delivers the grant of a request, and then a rejection of the request's retry.
func lateRejection(fx *fixture) {
	d := fx.connect(longTTL)
	d.call(lock("opens the session"))
	var request atomic.Pointer[wire.Acquire]
	var isRetry atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if acquire, ok := m.(*wire.Acquire); ok {
			request.Store(acquire)
		}
		reply, ok := m.(*wire.Reply)
		switch {
		case !ok:
			return m
		case isRetry.CompareAndSwap(false, true):
			return &wire.Failure{ID: reply.ID, Code: wire.Interrupted}
		}
		d.proxy.setFilter(passAll)
		r := request.Load().Request
		grant := &wire.WaitOver{Session: r.Session, Seq: r.Seq, Index: reply.Index, Outcome: reply.Outcome}
		rejection := &wire.Failure{ID: reply.ID, Code: wire.StateFull, NoEffect: true}
		return rawFrames{m, append(encode(grant), encode(rejection)...)}
	})
	resp := d.next(d.send(lock("a")), "")
	d.release(d.call(lock("follows any cancellation")))
	if resp.Error != "" { // the client has stopped waiting for the first attempt
		fx.awaitLock("a", 0, 0)
		return
	}
	checkEqual(fx, "token", fx.holder("a").Token, resp.Token)
}
