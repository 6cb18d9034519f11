//go:build unix

package clients

import (
	"sync"
	"sync/atomic"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func inBackground(r Request) Request {
	r.Background = true
	return r
}

// A stuckRelease is a background release that the proxy drops, including its retries.
type stuckRelease struct {
	d        *driver
	attempts atomic.Int64
	passes   atomic.Bool
	sent     sync.Map // the types of all messages that the proxy has seen
}

// stickRelease makes the proxy drop the release of the given hold.
func (d *driver) stickRelease(token uint64) *stuckRelease {
	s := &stuckRelease{d: d}
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		s.sent.Store(m.Type(), true)
		if r, ok := m.(*wire.Release); ok && r.Token == token && !s.passes.Load() {
			s.attempts.Add(1)
			return nil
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

// wantWaiting waits for the next retry of the release, and checks that the requests with the given
// IDs have no response by then.
func (s *stuckRelease) wantWaiting(ids ...int) {
	s.d.fixture.Helper()
	retried := max(s.attempts.Load(), 1) + 1
	s.d.fixture.await("a retry of the release", func() bool {
		s.d.drain()
		for _, id := range ids {
			if s.d.find(id, "") >= 0 {
				s.d.fixture.Fatalf("request %d was not ordered after the release", id)
			}
		}
		return s.attempts.Load() >= retried
	})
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
	slot := d.send(Request{Op: "lock", Names: []string{"slots"}, Slots: 2})
	leased := d.send(lease("c", longTTL))
	read := d.send(Request{Op: "holder", Name: "b"})
	released := d.send(Request{Op: "release", TargetID: other.ID})

	d.call(Request{Op: "renew", TargetID: renewed.ID, TTLMillis: longTTL.Milliseconds()})
	fx.awaitLock("b", 1, 0) // an exclusive request and a release are sent at once
	fx.awaitLock("other", 0, 0)
	release.wantWaiting(again, unrelated, slot, leased, read, released)
	checkEqual(fx, "holds that overtook the release", fx.info("slots").Held+fx.info("c").Held, 0)
	checkEqual(fx, "a read overtook the release", release.hasSeen(wire.TypeGet), false)

	release.passes.Store(true)
	checkEqual(fx, "previous outcome", d.wantSuccess(again).PreviousOutcome, "failed")
	for _, id := range []int{unrelated, slot, leased, read, released} {
		d.wantSuccess(id)
	}
}

// grantsBehindBackgroundRelease ends requests whose grants wait for a release.
func grantsBehindBackgroundRelease(fx *fixture) {
	d := fx.connect(shortTTL)
	canary := d.call(lock("canary"))
	release := d.releaseStuck(lock("a"))
	canceled, lost := d.send(lock("canceled")), d.send(lock("lost"))
	fx.awaitLock("canceled", 1, 0)
	fx.awaitLock("lost", 1, 0)
	release.wantWaiting(canceled, lost)
	d.cancel(canceled)
	fx.awaitLock("canceled", 0, 0)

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
	release.passes.Store(true)
	d.wantSuccess(closed)
	record := fx.record(token)
	checkEqual(fx, "end reason", record.How, client.EndReleased)
	checkEqual(fx, "outcome", record.Result.Outcome, client.OutcomeFailed)
}
