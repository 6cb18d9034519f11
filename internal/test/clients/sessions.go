//go:build unix

package clients

import (
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func sessionOutlivesTTL(fx *fixture) {
	const ttl = 7 * time.Second // long enough for a busy machine
	d := fx.connect(ttl)
	hold := d.call(lock("a"))
	d.callWantError(Request{Op: "lock", Names: []string{"a"}, WaitMillis: new(int(ttl.Milliseconds()) + 500)},
		"not-acquired")
	checkEqual(fx, "held", d.held(hold), true)
	checkEqual(fx, "token", fx.holder("a").Token, hold.Token)
}

func closeEndsSession(fx *fixture) {
	d := fx.connect(longTTL)
	fx.lockAsOther("b")
	waiter := d.send(lock("b"))
	fx.awaitLock("b", 1, 1)
	d.call(Request{Op: "close"})
	checkEqual(fx, "waiters", fx.info("b").Waiting, 0)
	d.wantError(waiter, "closed")
	d.callWantError(lock("c"), "closed")
}

// lossIsSignaled partitions a holder and never queries the lock's state, so the client's own timer
// must report the loss.
func lossIsSignaled(fx *fixture) {
	d := fx.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.setFilter(dropAll)
	fx.lockAsOther("a")
	d.wantLossSignaled(hold)

	d.proxy.reset(passAll)
	d.call(lock("b"))
	checkEqual(fx, "the lost lock is held in the next session", d.held(hold), false)
}

// wantLossSignaled checks that the client has signaled the loss of a hold, without querying it.
func (d *driver) wantLossSignaled(hold Response) {
	d.fixture.Helper()
	// The event is due, but the driver may not have been scheduled on a busy machine. No-op
	// requests ensure that it has run.
	const maxRoundTrips = 30
	for i := 0; d.find(hold.ID, "lost") < 0; i++ {
		if i == maxRoundTrips {
			d.fixture.Fatalf("request %d: no lost event after another client acquired the lock", hold.ID)
		}
		time.Sleep(pollInterval)
		d.call(Request{Op: "cancel", TargetID: hold.ID})
	}
	checkEqual(d.fixture, "cause", d.next(hold.ID, "lost").Error, "lost")
}

// delayedKeepAliveResponse delays the last keepalive response. A client that measures validity from
// the arrival of the response would hold the lock too long.
func delayedKeepAliveResponse(fx *fixture) {
	d := fx.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.once(wire.TypeKeepAliveResponse, func(_ *proxyConn, m wire.Message) wire.Message {
		d.proxy.setFilter(dropAll)
		time.Sleep(shortTTL / 2)
		return m
	})
	fx.lockAsOther("a")
	checkEqual(fx, "held after another client acquired the lock", d.held(hold), false)
}

// stoppedProcess stops the holder until its lock expires. The first request after it resumes must
// report the loss, without any message from a node.
func stoppedProcess(fx *fixture) {
	d := fx.connect(shortTTL)
	hold := d.call(Request{Op: "campaign", Name: "a", Value: "v"})
	d.signal(syscall.SIGSTOP)
	d.proxy.setFilter(dropAll)
	fx.lockAsOther("a")
	query := d.send(Request{Op: "held", TargetID: hold.ID})
	d.signal(syscall.SIGCONT)
	checkEqual(fx, "held after another client acquired the lock", d.wantSuccess(query).Held, false)
	checkEqual(fx, "cause", d.next(hold.ID, "lost").Error, "lost")
}

// pausedClock simulates a suspend during which the client's clocks stop. The client can detect the
// suspend only from the cluster time in a keepalive response.
func pausedClock(fx *fixture) {
	d := fx.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.setFilter(skipAnHour)
	checkEqual(fx, "cause", d.next(hold.ID, "lost").Error, "lost")
	checkEqual(fx, "held", d.held(hold), false)
}

// skipAnHour advances the cluster time in keepalive responses, which ends the client's session.
func skipAnHour(_ *proxyConn, m wire.Message) wire.Message {
	if resp, ok := m.(*wire.KeepAliveResponse); ok {
		resp.Clock += time.Hour
	}
	return m
}

// replacedCluster starts a different cluster at the same address, as a restore does.
func replacedCluster(fx *fixture) {
	d := fx.connect(longTTL)
	hold := d.call(lock("a"))
	fx.startCluster(1, "")
	d.proxy.redirect(fx.cluster.Endpoints())
	d.proxy.reset(passAll)
	checkEqual(fx, "cause", d.next(hold.ID, "lost").Error, "lost")
	checkEqual(fx, "token in the new cluster", d.call(lock("a")).Token, fx.holder("a").Token)
}

func brokenHolds(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("unrelated"))
	for _, c := range []struct {
		name        string
		options     client.BreakOptions
		partitioned bool
	}{
		{"immediately", client.BreakOptions{Now: true}, false},
		{"with a grace period", client.BreakOptions{Grace: 100 * time.Millisecond}, false},
		{"while partitioned", client.BreakOptions{}, true},
	} {
		hold := d.call(lock(c.name))
		if c.partitioned {
			d.proxy.setFilter(dropAll)
		}
		fx.must(fx.otherClient.Break(fx.stepContext(), c.name, hold.Token, c.options))
		if c.partitioned {
			d.proxy.reset(passAll)
		}
		checkEqual(fx, c.name+": cause", d.next(hold.ID, "lost").Error, "broken")
		checkEqual(fx, c.name+": held", d.held(hold), false)
		// The release may report the loss, but it must free the lock.
		d.next(d.send(Request{Op: "release", TargetID: hold.ID}), "")
		fx.awaitLock(c.name, 0, 0)
	}
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}
