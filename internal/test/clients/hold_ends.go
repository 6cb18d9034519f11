//go:build unix

package clients

import (
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func withLockDelay(r Request) Request {
	r.DelayMillis = time.Minute.Milliseconds()
	return r
}

// wantDelayed waits until the hold of a lock has ended, and checks that its lock-delay applies.
func (fx *fixture) wantDelayed(name string) {
	fx.Helper()
	fx.await("the lock-delay of "+name, func() bool { return fx.holder(name).Ended != client.EndUnknown })
}

func stoppedWorkSkipsLockDelay(fx *fixture) {
	d := fx.connect(longTTL)
	for outcome, finish := range map[client.Outcome]Request{
		client.OutcomeSucceeded:   {Op: "finish"},
		client.OutcomeFailed:      {Op: "finish", Fail: true},
		client.OutcomeInterrupted: {Op: "finish", Interrupt: true},
	} {
		block := d.enter(withLockDelay(with("a")))
		finish.TargetID = block.ID
		d.call(finish)
		checkEqual(fx, "the call succeeded", d.next(block.ID, "").Error == "", outcome == client.OutcomeSucceeded)
		checkEqual(fx, "outcome", fx.record(block.Token).Result.Outcome, outcome)
		checkEqual(fx, "holders after the outcome "+outcome.String(), fx.info("a").Held, 0)
	}
}

// lostLockKeepsLockDelay ends a block after a loss, while its session is alive in the cluster.
func lostLockKeepsLockDelay(fx *fixture) {
	d := fx.connect(shortTTL)
	block := d.enter(withLockDelay(with("a")))
	witness := d.call(lock("witness"))
	d.proxy.setFilter(dropKeepAliveResponses)
	d.next(witness.ID, "lost")
	d.proxy.setFilter(passAll)
	checkEqual(fx, "error of the block", d.finish(block), "lost")
	fx.wantDelayed("a")
}

func lostLeaseKeepsLockDelay(fx *fixture) {
	d := fx.connect(longTTL)
	grants := make(map[string]Response)
	for _, op := range []string{"release", "dispose"} {
		grants[op] = d.call(withLockDelay(lease(op, shortTTL)))
		// This renewal makes the lease last well beyond its holder's deadline.
		ref, err := client.ParseLeaseRef(grants[op].Ref)
		fx.must(err)
		fx.must(fx.otherClient.Lease(ref).Renew(fx.stepContext(), 2*shortTTL))
	}
	for op, grant := range grants {
		d.next(grant.ID, "lost")
		d.next(d.send(Request{Op: op, TargetID: grant.ID}), "")
	}
	for name := range grants {
		fx.wantDelayed(name)
	}
}

func unconfirmedReleaseIsNoFailure(fx *fixture) {
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.TimeoutMillis = shortTTL.Milliseconds()
	d.call(connect)
	block := d.enter(with("a"))
	releases := d.proxy.delayAll(wire.TypeRelease)
	checkEqual(fx, "error of the block", d.finish(block), "")
	d.awaitWarning("release")
	releases.open()
	fx.wantFreed("a", client.OutcomeSucceeded)
}

func callbackElection(fx *fixture) {
	d := fx.connect(longTTL)
	first := d.enter(Request{Op: "elect", Name: "a"})
	fx.must(fx.otherClient.Break(fx.stepContext(), "a", first.Token, client.BreakOptions{Now: true}))
	d.next(first.ID, "stopping")
	d.call(Request{Op: "finish", TargetID: first.ID, Interrupt: true})

	second := d.next(first.ID, "entered")
	d.call(Request{Op: "finish", TargetID: second.ID, Fail: true})
	checkEqual(fx, "the election failed", d.next(second.ID, "").Error != "", true)
	checkEqual(fx, "outcome after an error", fx.record(second.Token).Result.Outcome, client.OutcomeFailed)

	checkEqual(fx, "error after a return", d.finish(d.enter(Request{Op: "elect", Name: "b"})), "")
	fx.wantFreed("b", client.OutcomeSucceeded)
}
