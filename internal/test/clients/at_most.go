//go:build unix

package clients

import (
	"regexp"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// shortLimit is a time limit that leaves a driver on a busy machine enough time for a request.
const shortLimit = 2 * time.Second

// leaderWarning matches the warning about a leader of "a" that has exceeded shortLimit.
var leaderWarning = regexp.MustCompile(`leadership .*\ba\b.*\b2 ?s\b`)

func atMost(r Request, limit time.Duration) Request {
	r.AtMostMillis = limit.Milliseconds()
	return r
}

func (d *driver) awaitTimeLimit(hold Response) {
	d.fixture.Helper()
	checkEqual(d.fixture, "cause of the loss", d.next(hold.ID, "lost").Error, "time-limit")
}

// wantTimeLimitRecord waits for the end of a hold, and checks that its time limit is the cause.
func (fx *fixture) wantTimeLimitRecord(name string, hold Response) {
	fx.Helper()
	r := fx.recordOf(name, hold.Token).Result
	if r.Outcome != client.OutcomeInterrupted ||
		!strings.HasPrefix(r.Message, "time limit of ") || !strings.HasSuffix(r.Message, " exceeded") {
		fx.Fatalf("result of %s: got %+v, want an interruption by the time limit", name, r)
	}
}

func timeLimitStopsWorkFirst(fx *fixture) {
	d := fx.connect(longTTL)
	unlimited := d.call(lock("unlimited"))
	d.call(Request{Op: "progress", TargetID: unlimited.ID})
	blocker := fx.lockAsOther("queued")
	queued := d.send(atMost(withLockDelay(with("queued")), shortLimit))
	fx.awaitLock("queued", 1, 1)
	block := d.enter(atMost(withLockDelay(with("block")), shortLimit))
	handle := d.call(atMost(withLockDelay(lock("handle")), shortLimit))

	d.awaitTimeLimit(handle)
	d.call(Request{Op: "progress", TargetID: handle.ID})
	checkEqual(fx, "held after the limit", d.held(handle), false)
	for _, name := range []string{"block", "handle"} {
		checkEqual(fx, "end of "+name+" during the stop time", fx.holder(name).Ended, client.EndUnknown)
	}
	checkEqual(fx, "error of the block", d.finish(block), "time-limit")
	d.next(d.send(Request{Op: "release", TargetID: handle.ID, Outcome: "succeeded"}), "")
	for name, hold := range map[string]Response{"block": block, "handle": handle} {
		fx.wantDelayed(name)
		fx.wantTimeLimitRecord(name, hold)
	}
	checkEqual(fx, "the session's other lock is held", d.held(unlimited), true)

	fx.unlockAsOther(blocker)
	checkEqual(fx, "error after a wait that exceeded the limit", d.finish(d.next(queued, "entered")), "")
	fx.wantFreed("queued", client.OutcomeSucceeded)
}

// timeLimitEndsHungWork never ends the work or releases a handle before the holds have ended.
func timeLimitEndsHungWork(fx *fixture) {
	d := fx.connect(2 * shortTTL)
	unlimited := d.call(lock("unlimited"))
	job := d.enter(atMost(retriedSoon(with("job")), shortLimit))
	reentrant := Request{Op: "lock", Names: []string{"a"}, Reentrant: true}
	outer := d.call(atMost(withLockDelay(reentrant), shortLimit))
	inner := d.call(withParent(outer, reentrant))
	d.callWantError(atMost(withParent(outer, reentrant), time.Hour), "invalid")

	standby := fx.lockAsOther("job", client.AtLeast(time.Hour), client.RetryFailed())
	fx.wantTimeLimitRecord("job", job)
	d.awaitTimeLimit(outer)
	d.awaitTimeLimit(inner)
	fx.wantDelayed("a")
	fx.wantTimeLimitRecord("a", outer)

	checkEqual(fx, "error of the job", d.finish(job), "time-limit")
	checkEqual(fx, "token of the job's holder", fx.holder("job").Token, standby.Token())
	checkEqual(fx, "the session's other lock is held", d.held(unlimited), true)
}

func leaderWatchdog(fx *fixture) {
	d := fx.connect(longTTL)
	leader := d.enter(atMost(Request{Op: "elect", Name: "a", Priority: 5}, shortLimit))
	handle := d.call(atMost(Request{Op: "campaign", Name: "b", Value: "v"}, shortLimit))
	block := d.enter(atMost(with("c"), shortLimit))
	witness := d.send(atMost(lock("witness"), shortLimit))
	fx.await("the limit of a later hold without progress", func() bool {
		for _, hold := range []Response{leader, handle, block} {
			d.call(Request{Op: "progress", TargetID: hold.ID})
		}
		return d.find(witness, "lost") >= 0
	})
	checkEqual(fx, "held with progress", d.held(handle), true)
	checkEqual(fx, "error of a block with progress", d.finish(block), "")
	checkEqual(fx, "a leader with progress was stopped", d.find(leader.ID, "stopping") >= 0, false)

	granted := fx.queueAsOther("a")
	d.next(leader.ID, "stopping")
	d.awaitTimeLimit(handle)
	d.call(Request{Op: "finish", TargetID: leader.ID, Interrupt: true})
	successor := granted()
	fx.wantTimeLimitRecord("a", leader)
	fx.await("a warning that names the election and its limit", func() bool {
		return leaderWarning.MatchString(d.stderr())
	})
	fx.awaitLock("a", 1, 1)
	checkEqual(fx, "priority of the next campaign", fx.info("a").Waiters[0].Priority, 0)
	fx.unlockAsOther(successor)
	checkEqual(fx, "error of the next term", d.finish(d.next(leader.ID, "entered")), "")
}
