//go:build unix

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

func sessionOutlivesTTL(s *fixture) {
	const ttl = 7 * time.Second // long enough for a busy machine
	d := s.connect(ttl)
	hold := d.call(lock("a"))
	d.callWantError(Request{Op: "lock", Names: []string{"a"}, WaitMillis: new(int(ttl.Milliseconds()) + 500)},
		"not-acquired")
	equal(s, "held", d.held(hold), true)
	equal(s, "token", s.holder("a").Token, hold.Token)
}

func closeEndsSession(s *fixture) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	s.rivalLock("b")
	waiter := d.send(lock("b"))
	s.awaitLock("b", 1, 1)
	d.call(Request{Op: "close"})
	equal(s, "holders", s.info("a").Held, 0)
	equal(s, "waiters", s.info("b").Waiting, 0)
	equal(s, "held", d.held(hold), false)
	d.wantError(waiter, "closed")
	d.callWantError(lock("c"), "closed")
}

// lossIsSignaled partitions a holder and never queries the lock's state, so the client's own timer
// must report the loss.
func lossIsSignaled(s *fixture) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.setFilter(dropAll)
	s.rivalLock("a")
	// The event is due, but the driver may not have been scheduled on a busy machine. No-op
	// requests ensure that it has run.
	const maxRoundTrips = 30
	for i := 0; d.find(hold.ID, "lost") < 0; i++ {
		if i == maxRoundTrips {
			s.Fatal("no lost event after another client acquired the lock")
		}
		time.Sleep(pollInterval)
		d.call(Request{Op: "cancel", Of: hold.ID})
	}
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")

	d.proxy.reset(passAll)
	d.call(lock("b"))
	equal(s, "the lost lock is held in the next session", d.held(hold), false)
}

// lateConfirmation delays the last keepalive response. A client that measures validity from the
// arrival of the response would hold the lock too long.
func lateConfirmation(s *fixture) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.once(wire.TypeKeepAliveResponse, func(_ *proxyConn, m wire.Message) wire.Message {
		d.proxy.setFilter(dropAll)
		time.Sleep(shortTTL / 2)
		return m
	})
	s.rivalLock("a")
	equal(s, "held after another client acquired the lock", d.held(hold), false)
}

// stoppedProcess stops the holder until its lock expires. The first request after it resumes must
// report the loss, without any message from a node.
func stoppedProcess(s *fixture) {
	d := s.connect(shortTTL)
	hold := d.call(Request{Op: "campaign", Name: "a", Value: "v"})
	d.signal(syscall.SIGSTOP)
	d.proxy.setFilter(dropAll)
	s.rivalLock("a")
	query := d.send(Request{Op: "held", Of: hold.ID})
	d.signal(syscall.SIGCONT)
	equal(s, "held after another client acquired the lock", d.wantSuccess(query).Held, false)
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
}

// pausedClock simulates a suspend that the client's clocks miss. Only the cluster time reveals it.
func pausedClock(s *fixture) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if resp, ok := m.(*wire.KeepAliveResponse); ok {
			resp.Clock += time.Hour
		}
		return m
	})
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
	equal(s, "held", d.held(hold), false)
}

// replacedCluster starts a different cluster at the same address, as a restore does.
func replacedCluster(s *fixture) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	s.startCluster(1, "")
	d.proxy.redirect(s.cluster.Endpoints())
	d.proxy.reset(passAll)
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
	equal(s, "token in the new cluster", d.call(lock("a")).Token, s.holder("a").Token)
}

func brokenHolds(s *fixture) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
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
		s.must(s.rival.Break(s.stepContext(), c.name, hold.Token, c.options))
		if c.partitioned {
			d.proxy.reset(passAll)
		}
		equal(s, c.name+": cause", d.next(hold.ID, "lost").Error, "broken")
		equal(s, c.name+": held", d.held(hold), false)
		// The release may report the loss, but it must free the lock.
		d.next(d.send(Request{Op: "release", Of: hold.ID}), "")
		s.awaitLock(c.name, 0, 0)
	}
	equal(s, "the session's other lock is held", d.held(kept), true)
}

func credentials(s *fixture) {
	const credential = "the credential of billing"
	rules := fmt.Sprintf("identities:\n  billing:\n    credentials: [%v]\n    may: [{ hold: billing/ }]\n",
		access.HashOf([]byte(credential)))
	file := filepath.Join(s.TempDir(), "access.yaml")
	s.must(os.WriteFile(file, []byte(rules), 0o600))
	s.startCluster(1, file)

	d := s.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Credential = credential
	d.call(connect)
	hold := d.call(lock("billing/a"))
	d.callWantError(lock("payroll/a"), "forbidden")
	d.callWantError(Request{Op: "watch", Name: "payroll/a"}, "forbidden")
	d.proxy.reset(passAll)
	d.release(hold)

	d = s.startDriver()
	connect = d.connectRequest(longTTL)
	connect.Credential = "wrong"
	resp := d.next(d.send(connect), "")
	if resp.Error == "" { // the client connects on first use
		resp = d.next(d.send(lock("billing/a")), "")
	}
	equal(s, "error with a wrong credential", resp.Error, "unauthenticated")
}
