//go:build unix

package clients

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// throttled limits the client to one Acquire in flight, and delays that Acquire.
func throttled(fx *fixture) {
	d := fx.connect(longTTL)
	carrier, hold := d.call(lock("carrier")), d.call(lock("released"))
	var slow gate
	var exceeded atomic.Bool
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		switch m := m.(type) {
		case *wire.Reply:
			return rawFrames{m, append(encode(&wire.Throttle{Limit: 1}), encode(m)...)}
		case *wire.Acquire:
			if m.Names[0] == "slow" {
				return slow.delay(c, m)
			}
			exceeded.Store(true)
		}
		return m
	})
	inFlight := d.send(lock("slow"))
	fx.await("the first request", slow.hasRequests)
	d.release(carrier) // its reply follows the Throttle

	// The timeouts separate the requests for "a", which a driver starts concurrently. They also
	// make the client prefer its newest request.
	timeOut := func(r Request, wait time.Duration) {
		r.WaitMillis = new(int(wait.Milliseconds()))
		d.callWantError(r, "unavailable") // the lock is free
	}
	first := d.send(Request{Op: "lock", Names: []string{"a"}, Value: "first"})
	timeOut(lease("free", longTTL), quietPeriod)
	second := d.send(lock("a"))
	timeOut(lock("free"), 2*quietPeriod)
	d.release(hold)
	checkEqual(fx, "holders after a release that overtook the backlog", fx.info("released").Held, 0)
	checkEqual(fx, "the client exceeded the limit", exceeded.Load(), false)

	slow.open()
	d.wantSuccess(inFlight)
	fx.awaitLock("a", 1, 1)
	checkEqual(fx, "value of the holder", string(fx.holder("a").Value), "first")
	d.release(d.wantSuccess(first))
	d.wantSuccess(second)
	checkEqual(fx, "holders of the lock whose requests timed out", fx.info("free").Held, 0)
}

// slowCommands checks that a client does not repeat a command on a connection that still owes the
// response. Each copy could cost a log entry.
func slowCommands(fx *fixture) {
	d := fx.startDriver()
	type attempt struct {
		conn *proxyConn
		typ  wire.Type
	}
	gates := map[wire.Type]*gate{wire.TypeOpen: {}, wire.TypeAcquire: {}, wire.TypeReleaseLease: {}, wire.TypeClose: {}}
	var sent, repeated sync.Map
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if gates[m.Type()] == nil {
			return m
		}
		if _, isCopy := sent.LoadOrStore(attempt{c, m.Type()}, true); isCopy {
			repeated.Store(m.Type(), true)
		}
		return gates[m.Type()].delay(c, m)
	})
	passLate := func(typ wire.Type) {
		fx.await(typ.String(), gates[typ].hasRequests)
		time.Sleep(3 * quietPeriod / 2) // a response is overdue after one second
		_, isRepeated := repeated.Load(typ)
		checkEqual(fx, typ.String()+" was repeated", isRepeated, false)
		gates[typ].open()
	}
	d.call(d.connectRequest(longTTL))
	id := d.send(lease("a", longTTL))
	passLate(wire.TypeOpen)
	passLate(wire.TypeAcquire)
	id = d.send(Request{Op: "release", TargetID: d.wantSuccess(id).ID})
	passLate(wire.TypeReleaseLease)
	d.wantSuccess(id)
	id = d.send(Request{Op: "close"})
	passLate(wire.TypeClose)
	d.wantSuccess(id)
}
