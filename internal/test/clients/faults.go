//go:build unix

package clients

import "github.com/lockd/lockd/internal/protocol/wire"

func droppedAnswers(s *scene) { loseLockAnswers(s, dropAll) }

func cutAnswers(s *scene) { loseLeaseAnswers(s, loseLockAnswers(s, cutLink), cutLink) }

func interruptedAnswers(s *scene) {
	interrupt := func(_ *link, m wire.Message) wire.Message {
		if reply, ok := m.(*wire.Reply); ok {
			return &wire.Failure{ID: reply.ID, Code: wire.Interrupted}
		}
		return m
	}
	loseLeaseAnswers(s, loseLockAnswers(s, interrupt), interrupt)
}

// callLosing makes a call whose first answer is lost, after the command has taken effect.
func (d *driver) callLosing(lose filter, r Request) Answer {
	d.s.Helper()
	lost := d.proxy.once(wire.TypeReply, lose)
	a := d.call(r)
	equal(d.s, "an answer to "+r.Op+" was lost", lost(), true)
	return a
}

// loseLockAnswers requires that each command takes effect once. It asks for a slot, as a second request for one would be granted too.
func loseLockAnswers(s *scene, lose filter) *driver {
	d := s.startDriver()
	d.proxy.once(wire.TypeReply, lose) // to Open
	d.call(d.connectRequest(longTTL))
	kept := d.call(lock("kept"))
	hold := d.callLosing(lose, Request{Op: "lock", Names: []string{"a"}, Slots: 2})
	equal(s, "token", hold.Token, s.holder("a").Token)
	d.callLosing(lose, Request{Op: "release", Of: hold.ID})
	equal(s, "holders after the release", s.info("a").Held, 0)
	equal(s, "the session's other lock is held", d.held(kept), true)
	return d
}

func loseLeaseAnswers(s *scene, d *driver, lose filter) {
	granted := d.callLosing(lose, try(lease("b", longTTL)))
	d.callLosing(lose, Request{Op: "renew", Of: granted.ID, TTLMillis: longTTL.Milliseconds()})
	taken := d.callLosing(lose, Request{Op: "take", Of: granted.ID, TTLMillis: longTTL.Milliseconds()})
	equal(s, "token of the lease", taken.Token, s.holder("b").Token)
}

// missedGrant cuts the connection in place of the message that ends a wait.
func missedGrant(s *scene) {
	d := s.connect(longTTL)
	blocker := s.rivalLock("a")
	waiter := d.send(lock("a"))
	s.awaitLock("a", 1, 1)
	cut := d.proxy.once(wire.TypeWaitOver, cutLink)
	s.rivalUnlock(blocker)
	s.await("the grant", cut)
	granted := s.holder("a").Token
	equal(s, "token", d.succeeds(waiter).Token, granted)
	equal(s, "waiters", s.info("a").Waiting, 0)
}

func silentConnection(s *scene) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	d.proxy.silence()
	equal(s, "token", d.call(lock("a")).Token, s.holder("a").Token)
	equal(s, "the session's other lock is held", d.held(kept), true)
}

// killedNodes kills each node in turn, so also the leader and the client's node. A hold, a place in a queue and a watch outlast that.
func killedNodes(s *scene) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	waiter := d.send(lock("a"))
	s.awaitLock("a", 1, 1)
	before := s.info("a").Waiters[0]
	watch := d.watchFree("w")
	for node := range s.cluster.Endpoints() {
		s.cluster.Crash(node)
		passing := d.call(lock("w"))
		d.release(passing)
		d.seesHold(watch, "w", passing.Token)
		s.cluster.Run(node)
		s.cluster.WaitReady()
	}
	equal(s, "held", d.held(hold), true)
	s.awaitLock("a", 1, 1)
	equal(s, "number of the request that waits", s.info("a").Waiters[0].Seq, before.Seq)
	d.release(hold)
	equal(s, "the waiter's token", d.succeeds(waiter).Token, s.holder("a").Token)
}
