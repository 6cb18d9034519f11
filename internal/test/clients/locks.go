//go:build unix

package clients

import (
	"strconv"

	client "github.com/lockd/lockd/client/go"
)

func exclusive(s *fixture) {
	const name, value = "jobs/größe 🔒", "\"два\"\nlines"
	d := s.connect(longTTL)
	first := d.call(Request{Op: "lock", Names: []string{name}, Value: value})
	holder := s.holder(name)
	equal(s, "token", first.Token, holder.Token)
	equal(s, "floor", first.Floor, holder.Token)
	equal(s, "identity", holder.Identity, identity)
	equal(s, "value", string(holder.Value), value)
	equal(s, "held", d.held(first), true)
	equal(s, "valid", d.call(Request{Op: "held", Of: first.ID}).Valid, true)
	check := Request{Op: "check", Name: name, Token: first.Token}
	equal(s, "validity of the holder's token", d.call(check).Validity, "valid")

	d.callWantError(nonBlocking(lock(name)), "not-acquired")
	d.callWantError(Request{Op: "lock", Names: []string{name}, WaitMillis: new(100)}, "not-acquired")
	d.callWantError(lock("control\x01character"), "invalid")
	s.awaitLock(name, 1, 0)

	lowPriority := d.send(lock(name))
	s.awaitLock(name, 1, 1)
	highPriority := d.send(Request{Op: "lock", Names: []string{name}, Priority: 1})
	s.awaitLock(name, 1, 2)
	d.release(first)
	equal(s, "held after the release", d.held(first), false)
	second := d.wantSuccess(highPriority)
	equal(s, "previous", second.Previous, "released")
	equal(s, "validity of a previous holder's token", d.call(check).Validity, "stale")
	d.release(second)
	d.release(d.wantSuccess(lowPriority))
	equal(s, "validity after the last release", d.call(check).Validity, "free")
}

func shared(s *fixture) {
	d := s.connect(longTTL)
	read := Request{Op: "lock", Names: []string{"a"}, Shared: true}
	first, second := d.call(read), d.call(nonBlocking(read))
	equal(s, "floor", second.Floor, s.info("a").Floor)
	writer := d.send(lock("a"))
	s.awaitLock("a", 2, 1)
	d.callWantError(nonBlocking(read), "not-acquired")
	d.release(first)
	equal(s, "second reader holds the lock", d.held(second), true)
	equal(s, "mode", s.holder("a").Mode, client.ModeShared)
	d.release(second)
	equal(s, "the writer's token", d.wantSuccess(writer).Token, s.holder("a").Token)
}

func slots(s *fixture) {
	d := s.connect(longTTL)
	one := Request{Op: "lock", Names: []string{"a"}, Slots: 3}
	two := d.call(Request{Op: "lock", Names: []string{"a"}, Slots: 3, Count: 2})
	equal(s, "first slot", two.Slot, 0)
	equal(s, "last slot", d.call(one).Slot, 2)
	d.callWantError(nonBlocking(one), "not-acquired")
	d.callWantError(lock("a"), "wrong-kind")
	waiter := d.send(one)
	s.awaitLock("a", 2, 1)
	d.release(two)
	equal(s, "freed slot", d.wantSuccess(waiter).Slot, 0)
}

func multipleNames(s *fixture) {
	d := s.connect(longTTL)
	d.callWantError(lock("a", "a"), "invalid")
	blocker := s.rivalLock("b")
	d.callWantError(nonBlocking(lock("a", "b")), "not-acquired")
	waiter := d.send(lock("a", "b"))
	s.awaitLock("b", 1, 1)
	equal(s, "holders of a during the wait", s.info("a").Held, 0)
	s.rivalUnlock(blocker)
	both := d.wantSuccess(waiter)
	equal(s, "token of a", s.holder("a").Token, both.Token)
	equal(s, "token of b", s.holder("b").Token, both.Token)
	d.release(both)
	equal(s, "holders after the release", s.info("a").Held+s.info("b").Held, 0)
}

// manyLocks sends more commands than fit in the session's request window while one request stays
// queued. It closes the connection partway through each batch.
func manyLocks(s *fixture) {
	const rounds, batch = 3, 180
	d := s.connect(longTTL)
	first := d.call(lock("a"))
	waiter := d.send(lock("a"))
	for range rounds {
		var ids [batch]int
		for i := range ids {
			ids[i] = d.send(nonBlocking(lock(strconv.Itoa(i))))
		}
		for i, id := range ids {
			ids[i] = d.send(Request{Op: "release", Of: d.wantSuccess(id).ID})
			if i == batch/2 {
				d.proxy.reset(passAll)
			}
		}
		for _, id := range ids {
			d.wantSuccess(id)
		}
	}
	d.release(first)
	d.release(d.wantSuccess(waiter))
	for info, err := range s.rival.List(s.stepContext(), "") {
		s.must(err)
		equal(s, "holders of "+info.Name, info.Held, 0)
	}
}

func cancelledWaits(s *fixture) {
	d := s.connect(longTTL)
	kept := d.call(lock("a"))
	campaign := Request{Op: "campaign", Name: "a", Value: "v"}
	for _, r := range []Request{lock("a"), lock("b", "a"), lease("a", longTTL), campaign} {
		waiter := d.send(r)
		s.awaitLock("a", 1, 1)
		d.cancel(waiter)
		s.awaitLock("a", 1, 0)
	}
	equal(s, "the session's lock is held", d.held(kept), true)
}

// cancelledGrants cancels requests that were granted while the client was disconnected. The client
// must release those grants.
func cancelledGrants(s *fixture) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	for _, r := range []Request{lock("a"), lease("a", longTTL)} {
		blocker := s.rivalLock("a")
		waiter := d.send(r)
		s.awaitLock("a", 1, 1)
		d.proxy.setFilter(dropAll)
		s.rivalUnlock(blocker)
		s.awaitLock("a", 1, 0)
		d.cancel(waiter)
		d.proxy.reset(passAll)
		s.awaitLock("a", 0, 0)
	}
	equal(s, "the session's other lock is held", d.held(kept), true)
}

func election(s *fixture) {
	d := s.connect(longTTL)
	getLeader := Request{Op: "leader", Name: "a"}
	equal(s, "token without a leader", d.call(getLeader).Token, 0)
	observer := d.send(Request{Op: "observe", Name: "a"})
	equal(s, "observed token without a leader", d.next(observer, "leader").Token, 0)
	wantLeader := func(want Response) {
		s.Helper()
		seen := d.next(observer, "leader")
		if seen.Token == 0 { // a vacancy between two leaders
			seen = d.next(observer, "leader")
		}
		for _, got := range []Response{seen, d.call(getLeader)} {
			equal(s, "leader", Response{Token: got.Token, Value: got.Value, Identity: got.Identity}, want)
		}
	}

	first := s.rivalLock("a", client.Value([]byte("one")))
	wantLeader(Response{Token: first.Token(), Value: "one", Identity: "rival"})
	candidate := d.send(Request{Op: "campaign", Name: "a", Value: "two"})
	s.awaitLock("a", 1, 1)
	s.rivalUnlock(first)
	second := d.wantSuccess(candidate)
	wantLeader(Response{Token: second.Token, Value: "two", Identity: identity})
	d.proxy.reset(passAll)
	d.call(Request{Op: "set_value", Of: second.ID, Value: "three"})
	wantLeader(Response{Token: second.Token, Value: "three", Identity: identity})
	d.release(second)
	equal(s, "observed token after the leader resigned", d.next(observer, "leader").Token, 0)
	d.cancel(observer)
}
