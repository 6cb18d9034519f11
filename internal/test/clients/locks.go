//go:build unix

package clients

import (
	"strconv"

	client "github.com/lockd/lockd/client/go"
)

func exclusive(s *scene) {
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
	equal(s, "the holder's token", d.call(check).Validity, "valid")

	d.refused(try(lock(name)), "not-acquired")
	d.refused(Request{Op: "lock", Names: []string{name}, WaitMillis: new(100)}, "not-acquired")
	d.refused(lock("control\x01character"), "invalid")
	s.awaitLock(name, 1, 0)

	early := d.send(lock(name))
	s.awaitLock(name, 1, 1)
	urgent := d.send(Request{Op: "lock", Names: []string{name}, Priority: 1})
	s.awaitLock(name, 1, 2)
	d.release(first)
	equal(s, "held after the release", d.held(first), false)
	second := d.succeeds(urgent)
	equal(s, "previous", second.Previous, "released")
	equal(s, "an earlier holder's token", d.call(check).Validity, "stale")
	d.release(second)
	d.release(d.succeeds(early))
	equal(s, "a token of a free lock", d.call(check).Validity, "free")
}

func shared(s *scene) {
	d := s.connect(longTTL)
	read := Request{Op: "lock", Names: []string{"a"}, Shared: true}
	first, second := d.call(read), d.call(try(read))
	equal(s, "floor", second.Floor, s.info("a").Floor)
	writer := d.send(lock("a"))
	s.awaitLock("a", 2, 1)
	d.refused(try(read), "not-acquired")
	d.release(first)
	equal(s, "the other reader holds", d.held(second), true)
	equal(s, "mode", s.holder("a").Mode, client.ModeShared)
	d.release(second)
	equal(s, "the writer's token", d.succeeds(writer).Token, s.holder("a").Token)
}

func slots(s *scene) {
	d := s.connect(longTTL)
	one := Request{Op: "lock", Names: []string{"a"}, Slots: 3}
	two := d.call(Request{Op: "lock", Names: []string{"a"}, Slots: 3, Count: 2})
	equal(s, "first slot", two.Slot, 0)
	equal(s, "last slot", d.call(one).Slot, 2)
	d.refused(try(one), "not-acquired")
	d.refused(lock("a"), "wrong-kind")
	waiter := d.send(one)
	s.awaitLock("a", 2, 1)
	d.release(two)
	equal(s, "freed slot", d.succeeds(waiter).Slot, 0)
}

func severalNames(s *scene) {
	d := s.connect(longTTL)
	d.refused(lock("a", "a"), "invalid")
	blocker := s.rivalLock("b")
	d.refused(try(lock("a", "b")), "not-acquired")
	waiter := d.send(lock("a", "b"))
	s.awaitLock("b", 1, 1)
	equal(s, "holders of a during the wait", s.info("a").Held, 0)
	s.rivalUnlock(blocker)
	both := d.succeeds(waiter)
	equal(s, "token of a", s.holder("a").Token, both.Token)
	equal(s, "token of b", s.holder("b").Token, both.Token)
	d.release(both)
	equal(s, "holders after the release", s.info("a").Held+s.info("b").Held, 0)
}

// manyLocks sends more commands than the window of a session has, past a wait that stays open, and cuts the connection among them.
func manyLocks(s *scene) {
	const rounds, batch = 3, 180
	d := s.connect(longTTL)
	first := d.call(lock("a"))
	waiter := d.send(lock("a"))
	for range rounds {
		var ids [batch]int
		for i := range ids {
			ids[i] = d.send(try(lock(strconv.Itoa(i))))
		}
		for i, id := range ids {
			ids[i] = d.send(Request{Op: "release", Of: d.succeeds(id).ID})
			if i == batch/2 {
				d.proxy.reset(passAll)
			}
		}
		for _, id := range ids {
			d.succeeds(id)
		}
	}
	d.release(first)
	d.release(d.succeeds(waiter))
	for left, err := range s.rival.List(s.step(), "") {
		s.must(err)
		equal(s, "holders of "+left.Name, left.Held, 0)
	}
}

func cancelledWaits(s *scene) {
	d := s.connect(longTTL)
	kept := d.call(lock("a"))
	for _, r := range []Request{lock("a"), lock("b", "a"), lease("a", longTTL), {Op: "campaign", Name: "a", Value: "v"}} {
		waiter := d.send(r)
		s.awaitLock("a", 1, 1)
		d.cancel(waiter)
		s.awaitLock("a", 1, 0)
	}
	equal(s, "the session's lock is held", d.held(kept), true)
}

// cancelledGrants cancels waits that the cluster has granted while the client was cut off. The client has to give the grants back.
func cancelledGrants(s *scene) {
	d := s.connect(longTTL)
	kept := d.call(lock("kept"))
	for _, r := range []Request{lock("a"), lease("a", longTTL)} {
		blocker := s.rivalLock("a")
		waiter := d.send(r)
		s.awaitLock("a", 1, 1)
		d.proxy.set(dropAll)
		s.rivalUnlock(blocker)
		s.awaitLock("a", 1, 0)
		d.cancel(waiter)
		d.proxy.reset(passAll)
		s.awaitLock("a", 0, 0)
	}
	equal(s, "the session's other lock is held", d.held(kept), true)
}

func election(s *scene) {
	d := s.connect(longTTL)
	ask := Request{Op: "leader", Name: "a"}
	equal(s, "term without a leader", d.call(ask).Token, 0)
	observer := d.send(Request{Op: "observe", Name: "a"})
	equal(s, "observed term without a leader", d.next(observer, "leader").Token, 0)
	leads := func(want Answer) {
		s.Helper()
		seen := d.next(observer, "leader")
		if seen.Token == 0 { // between two leaders
			seen = d.next(observer, "leader")
		}
		for _, got := range []Answer{seen, d.call(ask)} {
			equal(s, "leader", Answer{Token: got.Token, Value: got.Value, Identity: got.Identity}, want)
		}
	}

	first := s.rivalLock("a", client.Value([]byte("one")))
	leads(Answer{Token: first.Token(), Value: "one", Identity: "rival"})
	candidate := d.send(Request{Op: "campaign", Name: "a", Value: "two"})
	s.awaitLock("a", 1, 1)
	s.rivalUnlock(first)
	second := d.succeeds(candidate)
	leads(Answer{Token: second.Token, Value: "two", Identity: identity})
	d.proxy.reset(passAll)
	d.call(Request{Op: "set_value", Of: second.ID, Value: "three"})
	leads(Answer{Token: second.Token, Value: "three", Identity: identity})
	d.release(second)
	equal(s, "observed term after the leader has resigned", d.next(observer, "leader").Token, 0)
	d.cancel(observer)
}
