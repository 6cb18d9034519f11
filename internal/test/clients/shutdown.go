//go:build unix

package clients

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func with(name string) Request { return Request{Op: "with", Name: name} }

func shutdown(timeout time.Duration) Request {
	return Request{Op: "shutdown", WaitMillis: new(int(timeout.Milliseconds()))}
}

// enter sends a with or elect request, and waits until its function runs.
func (d *driver) enter(r Request) Response {
	d.fixture.Helper()
	return d.next(d.send(r), "entered")
}

// finish makes the function of a block return, and returns the error of its call.
func (d *driver) finish(block Response) string {
	d.fixture.Helper()
	d.call(Request{Op: "finish", TargetID: block.ID})
	return d.next(block.ID, "").Error
}

// exit ends the driver's process, and waits for that.
func (d *driver) exit() {
	d.fixture.Helper()
	d.send(Request{Op: "exit"})
	for timeout := time.After(stepTimeout); ; {
		select {
		case line, ok := <-d.lines:
			if !ok {
				return
			}
			d.receive(line)
		case <-timeout:
			d.fixture.Fatalf("the driver did not exit within %v", stepTimeout)
		}
	}
}

// wantKept checks that the locks stay held for a while.
func (fx *fixture) wantKept(names ...string) {
	fx.Helper()
	time.Sleep(quietPeriod)
	for _, name := range names {
		checkEqual(fx, "end reason of "+name, fx.holder(name).Ended, client.EndUnknown)
	}
}

// wantFreed waits until a lock is free, and checks the outcome that its next holder receives.
func (fx *fixture) wantFreed(name string, want client.Outcome) {
	fx.Helper()
	checkEqual(fx, "previous outcome of "+name, fx.lockAsOther(name).PreviousResult().Outcome, want)
}

// connectDirectly bypasses the proxy, so that the node can take a disconnect for an exit.
func (fx *fixture) connectDirectly() *driver {
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Endpoints = fx.cluster.Endpoints()
	d.call(connect)
	return d
}

func exitFreesLocks(fx *fixture) {
	d := fx.connectDirectly()
	d.enter(with("block"))
	d.call(lock("handle"))
	d.call(withLockDelay(lock("delayed")))
	d.call(lease("lease", longTTL))
	fx.lockAsOther("awaited")
	d.send(lock("awaited"))
	fx.awaitLock("awaited", 1, 1)
	d.exit()
	fx.wantFreed("block", client.OutcomeInterrupted)
	fx.lockAsOther("handle")
	fx.wantDelayed("delayed")
	fx.awaitLock("awaited", 1, 0)
	fx.wantKept("lease")
}

// unconfirmedExit checks that a client exits without a response to CloseOnDisconnect, and that the
// client itself releases nothing.
func unconfirmedExit(fx *fixture) {
	d := fx.connect(longTTL)
	d.call(lock("a"))
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if m.Type() == wire.TypeCloseOnDisconnect {
			return nil
		}
		return m
	})
	d.exit()
	fx.wantKept("a")
}

func shutdownLetsWorkFinish(fx *fixture) {
	d := fx.connect(longTTL)
	block := d.enter(with("block"))
	handle := d.call(lock("handle"))
	d.call(lease("lease", longTTL))
	fx.lockAsOther("awaited")
	waiter := d.send(lock("awaited"))
	fx.awaitLock("awaited", 1, 1)

	stopping := d.send(shutdown(longTTL))
	d.wantError(waiter, "closed")
	fx.awaitLock("awaited", 1, 0)
	d.callWantError(lock("new"), "closed")
	d.release(d.call(Request{Op: "lock", Names: []string{"nested"}, Parent: handle.ID}))
	d.call(Request{Op: "set_value", TargetID: handle.ID, Value: "v"})

	checkEqual(fx, "error of the block", d.finish(block), "")
	fx.wantFreed("block", client.OutcomeSucceeded)
	fx.wantKept("handle")
	checkEqual(fx, "held during the shutdown", d.held(handle), true)
	d.release(handle)
	checkEqual(fx, "drained", d.wantSuccess(stopping).Drained, true)
	checkEqual(fx, "holders of the lease", fx.info("lease").Held, 1)
}

func shutdownSendsKeepAlives(fx *fixture) {
	d := fx.connect(shortTTL)
	block := d.enter(with("a"))
	stopping := d.send(shutdown(longTTL))
	time.Sleep(shortTTL)
	fx.wantKept("a")
	checkEqual(fx, "error of the block", d.finish(block), "")
	checkEqual(fx, "drained", d.wantSuccess(stopping).Drained, true)
}

func shutdownTimesOut(fx *fixture) {
	d := fx.connect(longTTL)
	block := d.enter(with("block"))
	handle := d.call(lock("handle"))
	checkEqual(fx, "drained", d.call(shutdown(100*time.Millisecond)).Drained, false)
	checkEqual(fx, "held after the shutdown", d.held(handle), false)
	fx.wantKept("block", "handle")
	checkEqual(fx, "the block failed", d.finish(block) != "", true)
	fx.wantKept("handle")
	d.next(d.send(Request{Op: "release", TargetID: handle.ID}), "")
	fx.wantFreed("block", client.OutcomeInterrupted)
	fx.lockAsOther("handle")
}

func shutdownStopsLeader(fx *fixture) {
	d := fx.connect(longTTL)
	leader := d.enter(Request{Op: "elect", Name: "a"})
	standby := fx.queueAsOther("a")
	stopping := d.send(shutdown(longTTL))
	d.next(leader.ID, "stopping")
	time.Sleep(quietPeriod)
	checkEqual(fx, "holder while the leader stops", fx.holder("a").Token, leader.Token)
	checkEqual(fx, "error of the election", d.finish(leader), "")
	standby()
	checkEqual(fx, "drained", d.wantSuccess(stopping).Drained, true)
}

func closeKeepsLockOfBlock(fx *fixture) {
	d := fx.connect(longTTL)
	block := d.enter(with("a"))
	closing := d.send(Request{Op: "close"})
	time.Sleep(2 * time.Second) // some clients stop waiting for the block by then
	fx.wantKept("a")
	checkEqual(fx, "the block failed", d.finish(block) != "", true)
	fx.wantFreed("a", client.OutcomeInterrupted)
	d.wantSuccess(closing)
}

func closeKeepsLockOfHandle(fx *fixture) {
	d := fx.connect(longTTL)
	first, second := d.call(lock("a")), d.call(lock("b"))
	d.call(Request{Op: "close"})
	checkEqual(fx, "held after the close", d.held(first), false)
	fx.wantKept("a", "b")
	d.next(d.send(Request{Op: "release", TargetID: first.ID}), "")
	fx.lockAsOther("a")
	fx.wantKept("b")
	d.next(d.send(Request{Op: "release", TargetID: second.ID}), "")
	fx.lockAsOther("b")
}

func exitAfterCloseFreesLocks(fx *fixture) {
	d := fx.connectDirectly()
	d.call(lock("a"))
	d.call(Request{Op: "close"})
	time.Sleep(quietPeriod)
	fx.wantKept("a")
	d.exit()
	fx.lockAsOther("a")
}

// proxyRestartAfterShutdown closes the connections of a client whose work has outlasted a shutdown.
func proxyRestartAfterShutdown(fx *fixture) {
	d := fx.connect(longTTL)
	block := d.enter(with("a"))
	checkEqual(fx, "drained", d.call(shutdown(100*time.Millisecond)).Drained, false)
	d.proxy.reset(passAll)
	fx.wantKept("a")
	d.finish(block)
	fx.lockAsOther("a")
}
