//go:build unix

package clients

import (
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// yearly is a schedule whose current period lasts for months before and after now.
var yearly = fmt.Sprintf("0 0 1 %d * UTC", (time.Now().Month()+5)%12+1)

func scheduled(r Request) Request {
	r.Every = yearly
	return r
}

func withAttempts(r Request, n int) Request {
	r.Attempts = n
	return r
}

func (fx *fixture) job(name string) client.Job {
	fx.Helper()
	table, err := fx.otherClient.Jobs(fx.stepContext(), name)
	fx.must(err)
	checkEqual(fx, "jobs", len(table.Jobs), 1)
	return table.Jobs[0]
}

func periodSucceedsOnce(fx *fixture) {
	d := fx.connect(longTTL)
	job := scheduled(with("a"))
	d.release(d.call(scheduled(lock("a")))) // no outcome is not a success
	first := d.enter(nonBlocking(job))      // only a request that can wait is delayed
	standby := d.send(job)
	fx.awaitLock("a", 1, 1)
	checkEqual(fx, "error of the run", d.finish(first), "")
	d.wantError(standby, "skipped")
	d.callWantError(job, "skipped")
	d.callWantError(nonBlocking(scheduled(lock("a"))), "skipped")
	d.callWantError(scheduled(lease("a", longTTL)), "skipped")
	checkEqual(fx, "schedule", fx.job("a").Schedule, yearly)
	d.call(nonBlocking(lock("a")))
}

func attemptsAreLimited(fx *fixture) {
	d := fx.connect(longTTL)
	job := withAttempts(scheduled(with("a")), 2)
	for range 2 {
		run := d.enter(nonBlocking(job))
		d.call(Request{Op: "finish", TargetID: run.ID, Fail: true})
		checkEqual(fx, "the run failed", d.next(run.ID, "").Error != "", true)
		fx.awaitLock("a", 0, 0)
	}
	d.callWantError(job, "missed")
	d.callWantError(nonBlocking(job), "missed")
}

func missNamesHolder(fx *fixture) {
	d := fx.connect(longTTL)
	fx.lockAsOther("running", client.Every(yearly))
	fx.lockAsOther("blocked")
	for _, name := range []string{"running", "blocked"} {
		for _, wait := range []int{0, 50} {
			r := scheduled(lock(name))
			r.WaitMillis = &wait
			resp := d.next(d.send(r), "")
			checkEqual(fx, "error for "+name, resp.Error, "missed")
			checkEqual(fx, "holder of "+name, resp.Identity, "other client")
		}
	}
}

// everyCauseIsMissed replaces the response, because some causes need a wrong clock or a full table.
func everyCauseIsMissed(fx *fixture) {
	d := fx.connect(longTTL)
	fx.lockAsOther("a")
	messages := make(map[string]bool)
	for code := wire.RunFailed; code <= wire.JobTableFull; code++ {
		d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
			if reply, ok := m.(*wire.Reply); ok && reply.Outcome.Code == wire.RunBlocked {
				reply.Outcome.Code = code
			}
			return m
		})
		resp := d.next(d.send(nonBlocking(scheduled(lock("a")))), "")
		checkEqual(fx, "error for "+code.String(), resp.Error, "missed")
		checkEqual(fx, "another cause has the message "+resp.Message, messages[resp.Message], false)
		messages[resp.Message] = true
	}
}

// successOutlivesSession loses the release of a successful run together with its session.
func successOutlivesSession(fx *fixture) {
	d := fx.connect(shortTTL)
	run := d.enter(scheduled(with("a")))
	d.proxy.reset(disconnect)
	d.call(Request{Op: "finish", TargetID: run.ID})
	fx.awaitLock("a", 0, 0)
	d.proxy.reset(passAll)
	d.wantSuccess(run.ID)
	checkEqual(fx, "status", fx.job("a").Status, client.JobSucceeded)
	d.callWantError(scheduled(with("a")), "skipped")
}

func lostRunIsNoSuccess(fx *fixture) {
	d := fx.connect(shortTTL)
	witness, run := d.call(lock("witness")), d.enter(scheduled(with("a")))
	d.proxy.reset(disconnect)
	d.next(witness.ID, "lost")
	fx.awaitLock("a", 0, 0)
	d.proxy.reset(passAll)
	checkEqual(fx, "error of the run", d.finish(run), "lost")
	d.call(nonBlocking(scheduled(lock("a"))))
}

func invalidSchedules(fx *fixture) {
	d := fx.connect(longTTL)
	for _, r := range []Request{
		{Op: "lock", Names: []string{"a"}, Every: "0 3 * * *"},
		{Op: "lock", Names: []string{"a"}, Every: "24h"},
		withAttempts(lock("a"), 1),
		withAttempts(scheduled(lock("a")), -1),
		withAttempts(scheduled(lock("a")), 1001),
		scheduled(lock("a", "b")),
		scheduled(Request{Op: "lock", Names: []string{"a"}, Shared: true}),
		scheduled(Request{Op: "lock", Names: []string{"a"}, Slots: 2}),
		scheduled(Request{Op: "lock", Names: []string{"a"}, Reentrant: true}),
		scheduled(withMinHold(lock("a"), time.Hour)),
		scheduled(retryFailed(lock("a"))),
		scheduled(expectEvery(lock("a"), time.Hour)),
	} {
		d.callWantError(r, "invalid")
	}
}
