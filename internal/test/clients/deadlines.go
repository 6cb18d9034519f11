//go:build unix

package clients

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// workDeadline leaves a busy machine enough time to acquire the locks.
const workDeadline = 3 * time.Second

func work(names ...string) Request {
	return Request{Op: "work", Names: names, DeadlineMillis: workDeadline.Milliseconds()}
}

// connectPatiently returns a connected client, whose own timeouts exceed the scenario's time limit.
// Only the caller's deadline can therefore end a call.
func (fx *fixture) connectPatiently() *driver {
	d := fx.startDriver()
	d.call(withTimeout(d.connectRequest(longTTL), longTTL))
	d.release(d.call(lock("warm-up")))
	return d
}

// deadlineEndsNestedWork stalls all releases, as an outage does.
func deadlineEndsNestedWork(fx *fixture) {
	d := fx.connectPatiently()
	releases := d.proxy.delayAll(wire.TypeRelease)
	names := []string{"outer", "middle", "inner"}
	entered := d.enter(work(names...))
	checkEqual(fx, "the work sees the deadline", entered.Deadline, true)
	d.wantError(entered.ID, "deadline")
	releases.open()
	for _, name := range names {
		fx.lockAsOther(name)
	}
}

// deadlineEndsNestedWait checks that the inner request inherits the deadline.
func deadlineEndsNestedWait(fx *fixture) {
	d := fx.connectPatiently()
	fx.lockAsOther("inner")
	resp := d.next(d.send(work("outer", "inner")), "")
	checkEqual(fx, "error and class", resp.Error+" "+resp.Kind, "deadline busy")
	fx.awaitLock("inner", 1, 0)
	fx.lockAsOther("outer")
}

// unansweredRequestIsNotBusy stalls the requests for a free lock, and their cancellations.
func unansweredRequestIsNotBusy(fx *fixture) {
	d := fx.connectPatiently()
	requests := d.proxy.delayAll(wire.TypeAcquire, wire.TypeCancel)
	resp := d.next(d.send(work("a")), "")
	checkEqual(fx, "error and class", resp.Error+" "+resp.Kind, "deadline unavailable")
	requests.open()
	d.call(lock("b"))
	fx.lockAsOther("a")
}

// embargoIsNotBusy rewrites the responses for a held lock into those of a restored cluster.
func embargoIsNotBusy(fx *fixture) {
	d := fx.connectPatiently()
	fx.lockAsOther("a")
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		switch m := m.(type) {
		case *wire.Reply:
			if m.Outcome.Code == wire.Queued {
				m.Outcome.Deadline = m.Clock + time.Hour
			}
			if m.Outcome.Code == wire.Held {
				m.Outcome.Code = wire.Embargo
			}
		case *wire.WaitOver:
			if m.Outcome.Code == wire.TimedOut {
				m.Outcome.Code = wire.Embargo
			}
		}
		return m
	})
	waiting := lock("a")
	waiting.WaitMillis = new(100)
	for _, r := range []Request{nonBlocking(lock("a")), waiting, work("a")} {
		resp := d.next(d.send(r), "")
		checkEqual(fx, "class of the error", resp.Kind, "unavailable")
		checkEqual(fx, "the cause is in "+resp.Message, strings.Contains(resp.Message, "restored"), true)
	}
}
