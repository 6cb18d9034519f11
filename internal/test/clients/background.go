//go:build unix

package clients

import (
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func inBackground(r Request) Request {
	r.Background = true
	return r
}

// A stuckRelease is a background release that the proxy delays, including its retries.
type stuckRelease struct {
	d    *driver
	gate gate
	sent sync.Map // the types of all messages that the proxy has seen
}

// stickRelease makes the proxy delay the release of the given hold.
func (d *driver) stickRelease(token uint64) *stuckRelease {
	s := &stuckRelease{d: d}
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		s.sent.Store(m.Type(), true)
		if r, ok := m.(*wire.Release); ok && r.Token == token {
			return s.gate.delay(c, m)
		}
		return m
	})
	return s
}

// releaseStuck acquires a lock and releases it in the background, without effect so far.
func (d *driver) releaseStuck(request Request) *stuckRelease {
	d.fixture.Helper()
	hold := d.call(inBackground(request))
	s := d.stickRelease(hold.Token)
	d.call(Request{Op: "release", TargetID: hold.ID, Outcome: "failed"})
	checkEqual(d.fixture, "held after the release", d.held(hold), false)
	return s
}

// wantWaiting checks that the requests with the given IDs get no response while the release is
// delayed.
func (s *stuckRelease) wantWaiting(ids ...int) {
	s.d.fixture.Helper()
	s.d.fixture.await("the release", s.gate.hasRequests)
	time.Sleep(quietPeriod)
	s.d.drain()
	for _, id := range ids {
		if s.d.find(id, "") >= 0 {
			s.d.fixture.Fatalf("request %d was not ordered after the release", id)
		}
	}
}

func (s *stuckRelease) hasSeen(typ wire.Type) bool {
	_, ok := s.sent.Load(typ)
	return ok
}

func backgroundReleaseIsDelivered(fx *fixture) {
	d := fx.connect(longTTL)
	id := d.send(inBackground(Request{Op: "with", Name: "a"}))
	token := d.next(id, "entered").Token
	release := d.stickRelease(token)
	d.call(Request{Op: "finish", TargetID: id})
	d.wantSuccess(id)
	checkEqual(fx, "token before the release arrives", fx.holder("a").Token, token)
	d.proxy.reset(passAll)
	checkEqual(fx, "outcome", fx.record(token).Result.Outcome, client.OutcomeSucceeded)
	checkEqual(fx, "the client has closed its session", release.hasSeen(wire.TypeClose), false)

	hold := d.call(inBackground(lock("a")))
	fx.must(fx.otherClient.Break(fx.stepContext(), "a", hold.Token, client.BreakOptions{Now: true}))
	d.next(hold.ID, "lost")
	blocking := d.call(lock("b"))
	fx.must(fx.otherClient.Break(fx.stepContext(), "b", blocking.Token, client.BreakOptions{Now: true}))
	d.next(blocking.ID, "lost")
	checkEqual(fx, "error of releasing a broken hold",
		d.next(d.send(Request{Op: "release", TargetID: hold.ID}), "").Error,
		d.next(d.send(Request{Op: "release", TargetID: blocking.ID}), "").Error)
}

func requestsFollowBackgroundRelease(fx *fixture) {
	d := fx.connect(longTTL)
	other, renewed := d.call(lock("other")), d.call(lease("renewed", longTTL))
	release := d.releaseStuck(lock("a"))
	again := d.send(nonBlocking(lock("a")))
	unrelated := d.send(lock("b"))
	released := d.send(Request{Op: "release", TargetID: other.ID})
	ids := []int{unrelated, released, d.send(Request{Op: "holder", Name: "b"})}
	// The outcomes of these requests could depend on the order.
	ordered := []Request{
		{Op: "lock", Names: []string{"slots"}, Slots: 2},
		{Op: "lock", Names: []string{"shared"}, Shared: true},
		{Op: "lock", Names: []string{"priority"}, Priority: 1},
		{Op: "lock", Names: []string{"timeout"}, WaitMillis: new(int(longTTL.Milliseconds()))},
		{Op: "lease", Names: []string{"lease"}, TTLMillis: longTTL.Milliseconds()},
		withMinHold(lock("minimum"), time.Hour),
	}
	for _, r := range ordered {
		ids = append(ids, d.send(r))
	}

	d.call(Request{Op: "renew", TargetID: renewed.ID, TTLMillis: longTTL.Milliseconds()})
	fx.awaitLock("b", 1, 0) // an exclusive request and a release are sent at once
	fx.awaitLock("other", 0, 0)
	release.wantWaiting(append(ids, again)...)
	for _, r := range ordered {
		checkEqual(fx, "holders of "+r.Names[0]+" before the release", fx.info(r.Names[0]).Held, 0)
	}
	checkEqual(fx, "a read overtook the release", release.hasSeen(wire.TypeGet), false)

	release.gate.open()
	checkEqual(fx, "previous outcome", d.wantSuccess(again).PreviousOutcome, "failed")
	for _, id := range ids {
		d.wantSuccess(id)
	}
}

// grantsBehindBackgroundRelease ends requests whose grants wait for a release.
func grantsBehindBackgroundRelease(fx *fixture) {
	d := fx.connect(shortTTL)
	canary := d.call(lock("canary"))
	d.call(Request{Op: "release", TargetID: d.call(lock("canceled")).ID, Outcome: "failed"})
	release := d.releaseStuck(lock("a"))
	canceled, lost := d.send(lock("canceled")), d.send(lock("lost"))
	fx.awaitLock("canceled", 1, 0)
	fx.awaitLock("lost", 1, 0)
	release.wantWaiting(canceled, lost)
	d.cancel(canceled)
	checkEqual(fx, "outcome before the unused grant",
		fx.lockAsOther("canceled").PreviousResult().Outcome, client.OutcomeFailed)

	withheld := fx.holder("lost").Token
	d.proxy.reset(disconnect)
	d.next(canary.ID, "lost")
	d.proxy.reset(passAll)
	hold := d.wantSuccess(lost)
	checkEqual(fx, "the request got a new grant", hold.Token > withheld && d.held(hold), true)
}

func closeWaitsForBackgroundRelease(fx *fixture) {
	d := fx.connect(longTTL)
	release := d.releaseStuck(lock("a"))
	token := fx.holder("a").Token
	closed := d.send(Request{Op: "close"})
	release.wantWaiting(closed)
	release.gate.open()
	d.wantSuccess(closed)
	record := fx.record(token)
	checkEqual(fx, "end reason", record.How, client.EndReleased)
	checkEqual(fx, "outcome", record.Result.Outcome, client.OutcomeFailed)
}

// reenteredHoldIsReleasedInOrder checks that both releases block, because the last has the result.
func reenteredHoldIsReleasedInOrder(fx *fixture) {
	d := fx.connect(longTTL)
	outer := d.call(inBackground(Request{Op: "lock", Names: []string{"a"}, Reentrant: true}))
	inner := d.call(inBackground(Request{Op: "lock", Names: []string{"a"}, Reentrant: true, Parent: outer.ID}))
	for _, level := range []Response{inner, outer} {
		release := d.stickRelease(outer.Token)
		id := d.send(Request{Op: "release", TargetID: level.ID})
		release.wantWaiting(id)
		release.gate.open()
		d.wantSuccess(id)
	}
}
