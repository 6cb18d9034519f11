//go:build unix

package clients

import (
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func retryFailed(r Request) Request {
	r.RetryFailed = true
	return withMinHold(r, time.Hour)
}

func expectEvery(r Request, interval time.Duration) Request {
	r.ExpectEveryMillis = interval.Milliseconds()
	return r
}

// retriedSoon is like retryFailed for a run that fails. The retry delay is a tenth of its period.
func retriedSoon(r Request) Request { return withMinHold(retryFailed(r), time.Second) }

// startJobAsOther starts a run of a job with the given period. The returned function ends the run.
func (fx *fixture) startJobAsOther(name string, period time.Duration) (end func(client.Outcome)) {
	l := fx.lockAsOther(name, client.AtLeast(period), client.RetryFailed())
	return func(outcome client.Outcome) {
		fx.must(l.SetResult(client.Result{Outcome: outcome}))
		fx.unlockAsOther(l)
	}
}

func failedJobIsRetried(fx *fixture) {
	d := fx.connect(longTTL)
	job, handle := retryFailed(with("a")), retryFailed(lock("a"))
	d.release(d.call(retriedSoon(lock("a")))) // no outcome is not a success
	first := d.enter(nonBlocking(retriedSoon(with("a"))))
	var standbys []int
	for _, r := range []Request{job, job, handle} {
		standbys = append(standbys, d.send(r))
		fx.awaitLock("a", 1, len(standbys))
	}
	d.call(Request{Op: "finish", TargetID: first.ID, Fail: true})
	second := d.next(standbys[0], "entered")

	d.callWantError(nonBlocking(job), "not-acquired")
	impatient := job
	impatient.WaitMillis = new(50)
	d.callWantError(impatient, "not-acquired")

	checkEqual(fx, "error of the second run", d.finish(second), "")
	for _, id := range standbys[1:] {
		d.wantError(id, "skipped")
	}
	d.callWantError(job, "skipped")
	d.callWantError(nonBlocking(handle), "skipped")
	d.call(nonBlocking(lock("a"))) // a run leaves no hold behind
}

// singleAttemptIsNotHidden checks that a skip behind a failed run is not an ordinary one.
func singleAttemptIsNotHidden(fx *fixture) {
	d := fx.connect(longTTL)
	job := nonBlocking(expectEvery(withMinHold(lock("a"), time.Hour), time.Hour))
	run := d.call(job)
	d.callWantError(job, "not-acquired")
	d.call(Request{Op: "release", TargetID: run.ID, Outcome: "failed"})
	d.callWantError(job, "missed")
}

// checkStandbysSurvive checks that one standby is still granted after a fault, and another skipped.
// The filter applies when the fault has ended.
func (d *driver) checkStandbysSurvive(after filter, fault func()) {
	fx := d.fixture
	endA, endB := fx.startJobAsOther("a", time.Second), fx.startJobAsOther("b", time.Hour)
	a, b := d.send(retryFailed(with("a"))), d.send(retryFailed(with("b")))
	fx.awaitLock("a", 1, 1)
	fx.awaitLock("b", 1, 1)
	fault()
	endB(client.OutcomeSucceeded)
	d.proxy.reset(after)
	d.wantError(b, "skipped")
	fx.awaitLock("a", 1, 1)
	endA(client.OutcomeFailed)
	checkEqual(fx, "error of the standby", d.finish(d.next(a, "entered")), "")
}

func standbySurvivesFailover(fx *fixture) {
	fx.connect(longTTL).checkStandbysSurvive(passAll, func() { fx.cluster.Crash(fx.cluster.MustLeader()) })
}

func standbySurvivesDisconnect(fx *fixture) {
	d := fx.connect(longTTL)
	d.checkStandbysSurvive(passAll, func() { d.proxy.reset(disconnect) })
}

// standbySurvivesSessionLoss also checks that a repeated request has the same period. It would
// otherwise reach into the job's next one.
func standbySurvivesSessionLoss(fx *fixture) {
	d := fx.connect(shortTTL)
	var periods periodRecorder
	d.proxy.setFilter(periods.record)
	d.checkStandbysSurvive(periods.record, func() {
		d.proxy.reset(disconnect)
		fx.awaitLock("a", 1, 0)
	})
	periods.mu.Lock()
	defer periods.mu.Unlock()
	first, last := periods.seen[0], periods.seen[len(periods.seen)-1]
	checkEqual(fx, "the request has a start time", first.start != 0, true)
	checkEqual(fx, "length of the period", first.length, time.Hour)
	checkEqual(fx, "period of the repeated request", last, first)
}

// A periodRecorder records the periods of the requests for the lock "a".
type periodRecorder struct {
	mu   sync.Mutex // guards seen
	seen []requestedPeriod
}

type requestedPeriod struct {
	start  uint64
	length time.Duration
}

// record is a filter that forwards all messages.
func (r *periodRecorder) record(_ *proxyConn, m wire.Message) wire.Message {
	if a, ok := m.(*wire.Acquire); ok && a.Names[0] == "a" {
		p := requestedPeriod{length: a.MinHold}
		for _, o := range a.Options {
			if o.Tag == locktypes.TagStartedAt {
				p.start = o.Number
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.seen = append(r.seen, p)
	}
	return m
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
