//go:build unix

package clients

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

func withTimeout(r Request, timeout time.Duration) Request {
	r.TimeoutMillis = timeout.Milliseconds()
	return r
}

// timeoutCoversEveryPhase stalls each phase of a request in turn. All other timeouts of the client
// exceed the scenario's time limit.
func timeoutCoversEveryPhase(fx *fixture) {
	d := fx.startDriver()
	d.call(withTimeout(d.connectRequest(longTTL), longTTL))
	wantTimeouts := func(phase string) {
		var ids []int
		for _, r := range []Request{lock("a"), with("a"), lease("a", longTTL)} {
			ids = append(ids, d.send(withTimeout(r, quietPeriod)))
		}
		for _, id := range ids {
			checkEqual(fx, "the request failed in the phase "+phase, d.next(id, "").Error != "", true)
		}
	}
	for _, phase := range []wire.Type{wire.TypeHello, wire.TypeOpen, wire.TypeAcquire} {
		d.proxy.reset(func(c *proxyConn, m wire.Message) wire.Message {
			if m.Type() == phase {
				return silence(c, m)
			}
			return m
		})
		wantTimeouts(phase.String())
	}
	d.proxy.reset(passAll)
	d.release(d.call(lock("a")))

	blocker := fx.lockAsOther("a")
	wantTimeouts("queue")
	fx.awaitLock("a", 1, 0)
	fx.unlockAsOther(blocker)
}

func timeoutSparesWork(fx *fixture) {
	d := fx.connect(longTTL)
	d.release(d.call(lock("a"))) // connects without a limit
	block := d.enter(withTimeout(with("a"), shortTTL))
	time.Sleep(shortTTL)
	fx.wantKept("a")
	checkEqual(fx, "error of the block", d.finish(block), "")
}
