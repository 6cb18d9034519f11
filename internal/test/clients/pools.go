//go:build unix

package clients

import (
	"sync/atomic"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// settleMillis is the settle time of the pools in these scenarios.
const settleMillis = 50

func anyItem(r Request) Request {
	r.Any = true
	return r
}

func poolGrantsAnyItem(fx *fixture) {
	d := fx.connect(longTTL)
	d.callWantError(anyItem(lock("p")), "no-pool")
	d.callWantError(Request{Op: "set_pool", Name: "p"}, "invalid")
	d.callWantError(Request{Op: "set_pool", Name: "p", Names: []string{"x", "x"}}, "invalid")
	d.call(Request{Op: "set_pool", Name: "p", Names: []string{"x", "y"}})
	d.callWantError(lock("p"), "wrong-kind")

	hold, leased := d.call(anyItem(lock("p"))), d.call(anyItem(lease("p", longTTL)))
	checkEqual(fx, "items", hold.Item+leased.Item, "xy")
	checkEqual(fx, "token of the item's lock", fx.holder("p/x").Token, hold.Token)
	d.call(Request{Op: "renew", TargetID: leased.ID, TTLMillis: longTTL.Milliseconds()})
	d.callWantError(nonBlocking(anyItem(lock("p"))), "not-acquired")

	canceled := d.send(anyItem(lock("p")))
	fx.awaitLock("p", 0, 1)
	d.cancel(canceled)
	fx.awaitLock("p", 0, 0)
	waiter := d.send(anyItem(lock("p")))
	fx.awaitLock("p", 0, 1)
	disconnected := d.proxy.once(wire.TypeWaitOver, disconnect)
	d.release(leased)
	fx.await("the grant", disconnected)
	checkEqual(fx, "item of a missed grant", d.wantSuccess(waiter).Item, "y")

	waiter = d.send(anyItem(lock("p")))
	fx.awaitLock("p", 0, 1)
	d.call(Request{Op: "delete_pool", Name: "p"})
	d.wantError(waiter, "no-pool")
	d.callWantError(Request{Op: "delete_pool", Name: "p"}, "no-pool")
	checkEqual(fx, "held after the deletion", d.held(hold), true)
	d.release(hold)
	fx.awaitLock("p/x", 0, 0)
}

func itemLeasedToLostSession(fx *fixture) {
	d := fx.connect(shortTTL)
	d.call(Request{Op: "set_pool", Name: "p", Count: 2})
	d.call(lock("witness"))
	var isSent atomic.Bool
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if isSent.Load() || (m.Type() == wire.TypeAcquire && isSent.Swap(true)) {
			return nil
		}
		return m
	})
	request := d.send(anyItem(lease("p", longTTL)))
	fx.awaitLock("p/0", 1, 0)
	fx.awaitLock("witness", 0, 0)
	d.proxy.reset(passAll)
	grant := d.wantSuccess(request)
	checkEqual(fx, "count", grant.PoolCount, 2)
	checkEqual(fx, "token", fx.holder("p/"+grant.Item).Token, grant.Token) // the client may have replaced the lease
	d.release(grant)
	checkEqual(fx, "holders", fx.info("p/0").Held+fx.info("p/1").Held, 0)
}

// startShards runs the shards of the pool "p" until count of them have started.
func (d *driver) startShards(count int) (id int, shards []Response) {
	d.fixture.Helper()
	id = d.send(Request{Op: "shards", Name: "p", Value: "address"})
	return id, d.nextShards(id, count)
}

func (d *driver) nextShards(id, count int) (shards []Response) {
	d.fixture.Helper()
	for range count {
		shards = append(shards, d.next(id, "entered"))
	}
	return shards
}

// finishShards waits until count shards are signaled, and then ends their functions.
func (d *driver) finishShards(id, count int) {
	d.fixture.Helper()
	for range count {
		d.call(Request{Op: "finish", TargetID: id, Token: d.next(id, "stopping").Token})
	}
}

// isMove reports whether m asks a member to release a shard.
func isMove(m wire.Message) bool {
	over, ok := m.(*wire.WaitOver)
	return ok && over.Outcome.Code == wire.Move && over.Outcome.Token != 0
}

func shardsMove(fx *fixture) {
	first, second := fx.connect(longTTL), fx.connect(longTTL)
	first.callWantError(Request{Op: "shards", Name: "p"}, "no-pool")
	first.call(Request{Op: "set_pool", Name: "p", Count: 20, SettleMillis: settleMillis})
	firstID, shards := first.startShards(20)
	checkEqual(fx, "count", shards[0].PoolCount, 20)
	holder := fx.holder("p/" + shards[0].Item)
	checkEqual(fx, "token", holder.Token, shards[0].Token)
	checkEqual(fx, "value", string(holder.Value), "address")
	checkEqual(fx, "value of the member", string(fx.holder("p").Value), "address")
	checkEqual(fx, "the shard is marked as a candidate", holder.Origin.Candidate, true)

	// A move arrives although its first notification is lost. The shard stays held while it stops.
	var disconnected atomic.Bool
	first.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if isMove(m) && !disconnected.Swap(true) {
			return disconnect(c, m)
		}
		return m
	})
	secondID, _ := second.startShards(0)
	fx.await("the move", disconnected.Load)
	moving := first.next(firstID, "stopping")
	first.release(first.call(lock("barrier"))) // a premature release would be applied by now
	checkEqual(fx, "holder of a stopping shard", fx.holder("p/"+moving.Item).Token, moving.Token)
	first.call(Request{Op: "finish", TargetID: firstID, Token: moving.Token})
	checkEqual(fx, "moved item", second.next(secondID, "entered").Item, moving.Item)
	first.finishShards(firstID, 9)
	second.nextShards(secondID, 9)

	// A shutdown leaves the pool, and frees each shard after its function has returned.
	shutdown := first.send(Request{Op: "shutdown", WaitMillis: new(int(longTTL.Milliseconds()))})
	fx.awaitLock("p", 1, 0)
	checkEqual(fx, "shards of the other member", fx.holder("p").Shards, 10)
	first.finishShards(firstID, 10)
	first.wantSuccess(firstID)
	checkEqual(fx, "drained", first.wantSuccess(shutdown).Drained, true)
	second.nextShards(secondID, 10)

	second.call(Request{Op: "delete_pool", Name: "p"})
	second.finishShards(secondID, 20)
	second.wantError(secondID, "no-pool")
	fx.awaitLock("p/0", 0, 0)
}

func failedShardMoves(fx *fixture) {
	first, second := fx.connect(longTTL), fx.connect(longTTL)
	first.call(Request{Op: "set_pool", Name: "p", Count: 1, SettleMillis: settleMillis})
	firstID, shards := first.startShards(1)
	first.call(Request{Op: "finish", TargetID: firstID, Token: shards[0].Token})
	restarted := first.next(firstID, "entered")
	var isQueued atomic.Bool
	second.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if r, ok := m.(*wire.Reply); ok && r.Outcome.Code == wire.Queued {
			isQueued.Store(true)
		}
		return m
	})
	secondID, _ := second.startShards(0)
	fx.await("a request of the second member", isQueued.Load)
	first.call(Request{Op: "finish", TargetID: firstID, Token: restarted.Token, Fail: true})
	first.awaitWarning("p/0")
	second.next(secondID, "entered")
	checkEqual(fx, "members after the failure", len(fx.info("p").Holders), 2)
}

func shardsSurviveSessionLoss(fx *fixture) {
	d := fx.connect(shortTTL)
	d.call(Request{Op: "set_pool", Name: "p", Count: 2, SettleMillis: settleMillis})
	id, _ := d.startShards(2)
	d.proxy.setFilter(dropAll)
	fx.awaitLock("p", 0, 0)
	d.proxy.reset(passAll)
	d.finishShards(id, 2)
	shards := d.nextShards(id, 2)

	// A broken shard starts again, and a broken membership stops all shards.
	fx.must(fx.otherClient.Break(fx.stepContext(), "p/"+shards[0].Item, shards[0].Token, client.BreakOptions{}))
	d.finishShards(id, 1)
	checkEqual(fx, "restarted item", d.next(id, "entered").Item, shards[0].Item)
	fx.must(fx.otherClient.Break(fx.stepContext(), "p", fx.holder("p").Token, client.BreakOptions{Grace: longTTL}))
	d.finishShards(id, 2)
	d.nextShards(id, 2)
}

// moveOvertakesGrant delivers the move of a shard before its grant. A client that ignores such a move
// keeps the shard forever.
func moveOvertakesGrant(fx *fixture) {
	d := fx.connect(longTTL)
	d.call(Request{Op: "set_pool", Name: "p", Names: []string{"old"}, SettleMillis: settleMillis})
	var grant atomic.Pointer[wire.WaitOver]
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		switch over, _ := m.(*wire.WaitOver); {
		case over == nil:
		case over.Outcome.Item == "old":
			grant.Store(over)
			return nil
		case isMove(over):
			return rawFrames{m, append(encode(m), encode(grant.Load())...)}
		}
		return m
	})
	id, _ := d.startShards(0)
	fx.await("the grant", func() bool { return grant.Load() != nil })
	d.call(Request{Op: "set_pool", Name: "p", Names: []string{"new"}, SettleMillis: settleMillis})
	fx.await("the release of the old shard", func() bool {
		if d.drain(); d.find(id, "stopping") >= 0 {
			d.finishShards(id, 1) // the client may also start the function and then signal it
		}
		return fx.info("p/old").Held == 0
	})
}
