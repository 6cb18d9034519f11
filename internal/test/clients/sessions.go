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

func sessionOutlivesTTL(s *scene) {
	const ttl = 7 * time.Second // long enough for a busy machine
	d := s.connect(ttl)
	hold := d.call(lock("a"))
	d.refused(Request{Op: "lock", Names: []string{"a"}, WaitMillis: new(int(ttl.Milliseconds()) + 500)}, "not-acquired")
	equal(s, "held", d.held(hold), true)
	equal(s, "token", s.holder("a").Token, hold.Token)
}

func closeEndsSession(s *scene) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	s.rivalLock("b")
	waiter := d.send(lock("b"))
	s.awaitLock("b", 1, 1)
	d.call(Request{Op: "close"})
	equal(s, "holders", s.info("a").Held, 0)
	equal(s, "waiters", s.info("b").Waiting, 0)
	equal(s, "held", d.held(hold), false)
	d.fails(waiter, "closed")
	d.refused(lock("c"), "closed")
}

// lossIsSignalled cuts a holder off, and never asks it whether it holds the lock: its own timer has to tell.
func lossIsSignalled(s *scene) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.set(dropAll)
	s.rivalLock("a")
	// The signal is due by now, but a busy machine may not have run the driver. Requests that do nothing show that it has run.
	const maxRoundTrips = 30
	for i := 0; d.find(hold.ID, "lost") < 0; i++ {
		if i == maxRoundTrips {
			s.Fatal("another client holds the lock, and the loss was not signalled")
		}
		time.Sleep(pollInterval)
		d.call(Request{Op: "cancel", Of: hold.ID})
	}
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")

	d.proxy.reset(passAll)
	d.call(lock("b"))
	equal(s, "the lost lock is held in the next session", d.held(hold), false)
}

// lateConfirmation delays the last answer that a holder gets. A client that counts from its arrival holds on for too long.
func lateConfirmation(s *scene) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.once(wire.TypeKeepAliveAnswer, func(_ *link, m wire.Message) wire.Message {
		d.proxy.set(dropAll)
		time.Sleep(shortTTL / 2)
		return m
	})
	s.rivalLock("a")
	equal(s, "held beside the next holder", d.held(hold), false)
}

// stoppedProcess has the question ready when the holder wakes up, and no node tells it anything.
func stoppedProcess(s *scene) {
	d := s.connect(shortTTL)
	hold := d.call(Request{Op: "campaign", Name: "a", Value: "v"})
	d.signal(syscall.SIGSTOP)
	d.proxy.set(dropAll)
	s.rivalLock("a")
	question := d.send(Request{Op: "held", Of: hold.ID})
	d.signal(syscall.SIGCONT)
	equal(s, "held beside the next holder", d.succeeds(question).Held, false)
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
}

// clockStoodStill acts out a suspend that none of the client's clocks has counted: only cluster time shows it.
func clockStoodStill(s *scene) {
	d := s.connect(shortTTL)
	hold := d.call(lock("a"))
	d.proxy.set(func(_ *link, m wire.Message) wire.Message {
		if answer, ok := m.(*wire.KeepAliveAnswer); ok {
			answer.Clock += time.Hour
		}
		return m
	})
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
	equal(s, "held", d.held(hold), false)
}

// replacedCluster puts another cluster at the same address, as a restore does.
func replacedCluster(s *scene) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	s.startCluster(1, "")
	d.proxy.redirect(s.cluster.Endpoints())
	d.proxy.reset(passAll)
	equal(s, "cause", d.next(hold.ID, "lost").Error, "lost")
	equal(s, "token in the new cluster", d.call(lock("a")).Token, s.holder("a").Token)
}

func brokenHolds(s *scene) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	for _, c := range []struct {
		name    string
		options client.BreakOptions
		away    bool
	}{
		{"at once", client.BreakOptions{Now: true}, false},
		{"with a grace", client.BreakOptions{Grace: 100 * time.Millisecond}, false},
		{"while away", client.BreakOptions{}, true},
	} {
		hold := d.call(lock(c.name))
		if c.away {
			d.proxy.set(dropAll)
		}
		s.must(s.rival.Break(s.step(), c.name, hold.Token, c.options))
		if c.away {
			d.proxy.reset(passAll)
		}
		equal(s, c.name+": cause", d.next(hold.ID, "lost").Error, "broken")
		equal(s, c.name+": held", d.held(hold), false)
		d.next(d.send(Request{Op: "release", Of: hold.ID}), "") // it may report the loss, but has to free the lock
		s.awaitLock(c.name, 0, 0)
	}
	equal(s, "the session's other lock is held", d.held(kept), true)
}

func credentials(s *scene) {
	const credential = "the credential of billing"
	rules := fmt.Sprintf("identities:\n  billing:\n    credentials: [%v]\n    may: [{ hold: billing/ }]\n", access.HashOf([]byte(credential)))
	file := filepath.Join(s.TempDir(), "access.yaml")
	s.must(os.WriteFile(file, []byte(rules), 0o600))
	s.startCluster(1, file)

	d := s.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Credential = credential
	d.call(connect)
	hold := d.call(lock("billing/a"))
	d.refused(lock("payroll/a"), "forbidden")
	d.refused(Request{Op: "watch", Name: "payroll/a"}, "forbidden")
	d.proxy.reset(passAll)
	d.release(hold)

	d = s.startDriver()
	connect = d.connectRequest(longTTL)
	connect.Credential = "wrong"
	answer := d.next(d.send(connect), "")
	if answer.Error == "" { // the client connects at its first use
		answer = d.next(d.send(lock("billing/a")), "")
	}
	equal(s, "error with a wrong credential", answer.Error, "unauthenticated")
}
