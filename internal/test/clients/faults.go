//go:build unix

package clients

import "github.com/lockd/lockd/internal/protocol/wire"

func droppedResponses(s *fixture) { loseLockResponses(s, dropAll) }

func disconnectBeforeResponse(s *fixture) {
	loseLeaseResponses(s, loseLockResponses(s, disconnect), disconnect)
}

func interruptedResponses(s *fixture) {
	interrupt := func(_ *proxyConn, m wire.Message) wire.Message {
		if reply, ok := m.(*wire.Reply); ok {
			return &wire.Failure{ID: reply.ID, Code: wire.Interrupted}
		}
		return m
	}
	loseLeaseResponses(s, loseLockResponses(s, interrupt), interrupt)
}

// callWithLostResponse sends a request and applies the lose filter to its first response, after the
// command has taken effect.
func (d *driver) callWithLostResponse(lose filter, r Request) Response {
	d.s.Helper()
	lost := d.proxy.once(wire.TypeReply, lose)
	a := d.call(r)
	equal(d.s, "response to "+r.Op+" was lost", lost(), true)
	return a
}

// loseLockResponses checks that retried commands take effect exactly once. It acquires a slot
// because a duplicate slot request would also be granted.
func loseLockResponses(s *fixture, lose filter) *driver {
	d := s.startDriver()
	d.proxy.once(wire.TypeReply, lose) // the response to Open
	d.call(d.connectRequest(longTTL))
	kept := d.call(lock("kept"))
	hold := d.callWithLostResponse(lose, Request{Op: "lock", Names: []string{"a"}, Slots: 2})
	equal(s, "token", hold.Token, s.holder("a").Token)
	d.callWithLostResponse(lose, Request{Op: "release", Of: hold.ID})
	equal(s, "holders after the release", s.info("a").Held, 0)
	equal(s, "the session's other lock is held", d.held(kept), true)
	return d
}

func loseLeaseResponses(s *fixture, d *driver, lose filter) {
	granted := d.callWithLostResponse(lose, nonBlocking(lease("b", longTTL)))
	d.callWithLostResponse(lose, Request{Op: "renew", Of: granted.ID, TTLMillis: longTTL.Milliseconds()})
	taken := d.callWithLostResponse(lose, Request{Op: "take", Of: granted.ID, TTLMillis: longTTL.Milliseconds()})
	equal(s, "token of the lease", taken.Token, s.holder("b").Token)
}

// missedGrant closes the connection instead of delivering the WaitOver message.
func missedGrant(s *fixture) {
	d := s.connect(longTTL)
	blocker := s.rivalLock("a")
	waiter := d.send(lock("a"))
	s.awaitLock("a", 1, 1)
	disconnected := d.proxy.once(wire.TypeWaitOver, disconnect)
	s.rivalUnlock(blocker)
	s.await("the grant", disconnected)
	granted := s.holder("a").Token
	equal(s, "token", d.wantSuccess(waiter).Token, granted)
	equal(s, "waiters", s.info("a").Waiting, 0)
}

func silentConnection(s *fixture) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	d.proxy.silence()
	equal(s, "token", d.call(lock("a")).Token, s.holder("a").Token)
	equal(s, "the session's other lock is held", d.held(kept), true)
}

// killedNodes crashes each node in turn, including the leader and the client's node. It checks that
// a hold, a queue position and a watch all survive.
func killedNodes(s *fixture) {
	d := s.connect(longTTL)
	hold := d.call(lock("a"))
	waiter := d.send(lock("a"))
	s.awaitLock("a", 1, 1)
	before := s.info("a").Waiters[0]
	watch := d.startWatch("w")
	for node := range s.cluster.Endpoints() {
		s.cluster.Crash(node)
		temporary := d.call(lock("w"))
		d.release(temporary)
		d.wantGrantAndRelease(watch, "w", temporary.Token)
		s.cluster.Run(node)
		s.cluster.WaitReady()
	}
	equal(s, "held", d.held(hold), true)
	s.awaitLock("a", 1, 1)
	equal(s, "sequence number of the waiting request", s.info("a").Waiters[0].Seq, before.Seq)
	d.release(hold)
	equal(s, "the waiter's token", d.wantSuccess(waiter).Token, s.holder("a").Token)
}
