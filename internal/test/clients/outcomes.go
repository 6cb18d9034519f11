//go:build unix

package clients

import (
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// record returns the history's record of a hold of the lock "a", once its work has ended.
func (fx *fixture) record(token uint64) client.HoldRecord {
	fx.Helper()
	return fx.recordOf("a", token)
}

func (fx *fixture) recordOf(name string, token uint64) (record client.HoldRecord) {
	fx.Helper()
	fx.await("the record of the hold", func() bool {
		h, err := fx.otherClient.History(fx.stepContext(), name)
		fx.must(err)
		for _, record = range h.Holds {
			if record.Token == token {
				return record.Retained || !record.Ended.IsZero()
			}
		}
		return false
	})
	return record
}

func wrapperReportsOutcome(fx *fixture) {
	d := fx.connect(longTTL)
	for _, want := range []client.Outcome{client.OutcomeFailed, client.OutcomeSucceeded} {
		id := d.send(Request{Op: "with", Name: "a"})
		token := d.next(id, "entered").Token
		d.call(Request{Op: "finish", TargetID: id, Fail: want == client.OutcomeFailed})
		checkEqual(fx, "the wrapper failed", d.next(id, "").Error != "", want == client.OutcomeFailed)
		checkEqual(fx, "result, without the error's text", fx.record(token).Result, client.Result{Outcome: want})
		next := d.call(lock("a"))
		checkEqual(fx, "previous outcome", next.PreviousOutcome, want.String())
		d.release(next)
		checkEqual(fx, "result of a plain release", fx.record(next.Token).Result, client.Result{})
	}
	checkEqual(fx, "previous outcome after a plain release", d.call(lock("a")).PreviousOutcome, "unknown")
}

func explicitOutcome(fx *fixture) {
	d := fx.connect(longTTL)
	message := strings.Repeat("é", client.MaxMessageLen)
	want := client.Result{
		Outcome: client.OutcomeFailed, HasExitCode: true, ExitCode: 3, Message: message[:client.MaxMessageLen],
	}
	for _, request := range []Request{lock("a"), lease("a", longTTL)} {
		hold := d.call(request)
		d.callWantError(Request{Op: "release", TargetID: hold.ID, Outcome: "done"}, "invalid")
		checkEqual(fx, "held after an invalid outcome", d.held(hold), true)
		d.call(Request{Op: "release", TargetID: hold.ID, Outcome: "failed", ExitCode: new(uint32(3)), Text: message})
		checkEqual(fx, "result", fx.record(hold.Token).Result, want)

		next := d.call(request)
		checkEqual(fx, "previous outcome", next.PreviousOutcome, "failed")
		checkEqual(fx, "previous exit code is 3", next.PreviousExitCode != nil && *next.PreviousExitCode == 3, true)
		d.call(Request{Op: "release", TargetID: next.ID, Outcome: "succeeded", ExitCode: new(uint32(0))})
		checkEqual(fx, "result with exit code 0", fx.record(next.Token).Result,
			client.Result{Outcome: client.OutcomeSucceeded, HasExitCode: true})
	}
}

// abandonedSessionIsInterrupted makes a client give up a session that is still alive in the
// cluster.
func abandonedSessionIsInterrupted(fx *fixture) {
	d := fx.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.setFilter(dropKeepAliveResponses)
	d.next(hold.ID, "lost")
	d.proxy.setFilter(passAll)
	next := d.call(lock("a"))
	checkEqual(fx, "previous end reason", next.Previous, "expired")
	checkEqual(fx, "previous outcome", next.PreviousOutcome, "interrupted")
}

// waitsAreRecorded uses more holds than the history records individually.
func waitsAreRecorded(fx *fixture) {
	const holds = 15
	d := fx.connect(longTTL)
	for range holds {
		blocker := fx.lockAsOther("a")
		id := d.send(lock("a"))
		fx.awaitLock("a", 1, 1)
		fx.unlockAsOther(blocker)
		hold := d.wantSuccess(id)
		d.release(hold)
		waiter := fx.record(hold.Token)
		checkEqual(fx, "the wait is recorded", waiter.WaitKnown && waiter.Waited > 0, true)
		other := fx.record(blocker.Token())
		checkEqual(fx, "an immediate grant has no wait", other.WaitKnown && other.Waited == 0, true)
	}
}

func finishedJobDoesNotLead(fx *fixture) {
	d := fx.connect(longTTL)
	hold := d.call(withMinHold(lock("a"), time.Hour))
	d.call(Request{Op: "release", TargetID: hold.ID, Outcome: "succeeded"})
	checkEqual(fx, "token of the leader", d.call(Request{Op: "leader", Name: "a"}).Token, 0)
	checkEqual(fx, "validity", d.call(Request{Op: "check", Name: "a", Token: hold.Token}).Validity, "free")

	d.call(Request{Op: "campaign", Name: "election", Value: "v"})
	checkEqual(fx, "a leader is a candidate", fx.holder("election").Origin.Candidate, true)
	checkEqual(fx, "a job is a candidate", fx.holder("a").Origin.Candidate, false)
}
