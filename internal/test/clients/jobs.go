//go:build unix

package clients

import (
	"time"

	client "github.com/lockd/lockd/client/go"
)

func retryFailed(r Request) Request {
	r.RetryFailed = true
	return withMinHold(r, time.Hour)
}

func expectEvery(r Request, interval time.Duration) Request {
	r.ExpectEveryMillis = interval.Milliseconds()
	return r
}

// startJobAsOther starts a run of a job. The returned function ends the run.
func (fx *fixture) startJobAsOther(name string) (end func(client.Outcome)) {
	l := fx.lockAsOther(name, client.AtLeast(time.Hour), client.RetryFailed())
	return func(outcome client.Outcome) {
		fx.must(l.SetResult(client.Result{Outcome: outcome}))
		fx.unlockAsOther(l)
	}
}

func failedJobIsRetried(fx *fixture) {
	d := fx.connect(longTTL)
	job, handle := retryFailed(with("a")), retryFailed(lock("a"))
	d.release(d.call(handle)) // no outcome is not a success
	first := d.enter(nonBlocking(job))
	d.callWantError(nonBlocking(job), "not-acquired")
	impatient := job
	impatient.WaitMillis = new(50)
	d.callWantError(impatient, "not-acquired")
	fx.awaitLock("a", 1, 0)

	var standbys []int
	for _, r := range []Request{job, job, handle} {
		standbys = append(standbys, d.send(r))
		fx.awaitLock("a", 1, len(standbys))
	}
	d.call(Request{Op: "finish", TargetID: first.ID, Fail: true})
	checkEqual(fx, "error of the second run", d.finish(d.next(standbys[0], "entered")), "")
	for _, id := range standbys[1:] {
		d.wantError(id, "skipped")
	}
	d.callWantError(job, "skipped")
	d.callWantError(nonBlocking(handle), "skipped")
	d.callWantError(nonBlocking(lock("a")), "not-acquired")
}

// checkStandbysSurvive checks that one standby is still granted after a fault, and another skipped.
func (d *driver) checkStandbysSurvive(fault func()) {
	fx := d.fixture
	endA, endB := fx.startJobAsOther("a"), fx.startJobAsOther("b")
	a, b := d.send(retryFailed(with("a"))), d.send(retryFailed(with("b")))
	fx.awaitLock("a", 1, 1)
	fx.awaitLock("b", 1, 1)
	fault()
	endB(client.OutcomeSucceeded)
	d.proxy.reset(passAll)
	d.wantError(b, "skipped")
	fx.awaitLock("a", 1, 1)
	endA(client.OutcomeFailed)
	checkEqual(fx, "error of the standby", d.finish(d.next(a, "entered")), "")
}

func standbySurvivesFailover(fx *fixture) {
	fx.connect(longTTL).checkStandbysSurvive(func() { fx.cluster.Crash(fx.cluster.MustLeader()) })
}

func standbySurvivesDisconnect(fx *fixture) {
	d := fx.connect(longTTL)
	d.checkStandbysSurvive(func() { d.proxy.reset(disconnect) })
}

// standbySurvivesSessionLoss also checks that the minimum hold time still counts from the call. It
// would otherwise reach into the job's next period.
func standbySurvivesSessionLoss(fx *fixture) {
	d := fx.connect(shortTTL)
	var outage time.Duration
	d.checkStandbysSurvive(func() {
		start := time.Now()
		d.proxy.reset(disconnect)
		fx.awaitLock("a", 1, 0)
		outage = time.Since(start)
	})
	checkEqual(fx, "minimum hold includes the outage", fx.info("a").Holders[0].Left <= time.Hour-outage, true)
}

func expectedInterval(fx *fixture) {
	d := fx.connect(longTTL)
	d.finish(d.enter(expectEvery(with("a"), time.Hour)))
	d.call(expectEvery(lock("b"), 366*24*time.Hour))
	d.call(lock("c"))
	table, err := fx.otherClient.Jobs(fx.stepContext(), "")
	fx.must(err)
	checkEqual(fx, "jobs", len(table.Jobs), 2)
	checkEqual(fx, "status of a", table.Jobs[0].Status, client.JobSucceeded)
	checkEqual(fx, "interval of a", table.Jobs[0].Interval, time.Hour)
	checkEqual(fx, "status of b", table.Jobs[1].Status, client.JobRunning)
	checkEqual(fx, "interval of b", table.Jobs[1].Interval, 366*24*time.Hour)
}

func invalidJobOptions(fx *fixture) {
	d := fx.connect(longTTL)
	for _, r := range []Request{
		{Op: "lock", Names: []string{"a"}, RetryFailed: true},
		retryFailed(lock("a", "b")),
		retryFailed(Request{Op: "lock", Names: []string{"a"}, Shared: true}),
		retryFailed(Request{Op: "lock", Names: []string{"a"}, Slots: 2}),
		expectEvery(lock("a"), time.Second-time.Millisecond),
		expectEvery(lock("a"), 367*24*time.Hour),
		atMost(lock("a"), -time.Second),
		atMost(lease("a", longTTL), time.Hour),
	} {
		d.callWantError(r, "invalid")
	}
}
