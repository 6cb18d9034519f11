//go:build unix

package clients

import client "github.com/lockd/lockd/client/go"

func under(parent Answer, r Request) Request {
	r.Parent = parent.ID
	return r
}

func reenter(parent Answer, name string) Request {
	return Request{Op: "lock", Names: []string{name}, Parent: parent.ID, Reentrant: true}
}

// siblingsTakeTurns requests one lock twice under a parent that does not hold it.
func siblingsTakeTurns(s *scene) {
	d := s.connect(longTTL)
	parent := d.call(lock("job"))
	for _, r := range []Request{reenter(parent, "row"), under(parent, lock("row"))} {
		first := d.call(r)
		d.refused(try(r), "not-acquired")
		waiter := d.send(r)
		s.awaitLock("row", 1, 1)
		d.release(first)
		second := d.succeeds(waiter)
		equal(s, "the second sibling has a newer token", second.Token > first.Token, true)
		d.release(second)
	}
}

func reentersAncestors(s *scene) {
	d := s.connect(longTTL)
	outer := d.call(lock("a"))
	middle := d.call(under(outer, lock("b")))
	inner := d.call(reenter(middle, "a"))
	equal(s, "token of the grandparent's lock", inner.Token, outer.Token)
	innermost := d.call(reenter(inner, "b"))
	equal(s, "token of the lock in between", innermost.Token, middle.Token)
	d.release(innermost)
	d.release(inner)
	equal(s, "token after the inner release", s.holder("a").Token, outer.Token)

	d.refused(under(middle, lock("a")), "already-held")
	d.refused(under(middle, lock("c", "a")), "already-held")
	d.refused(under(middle, lease("a", longTTL)), "already-held")
	both := d.call(lock("x", "y"))
	d.refused(under(both, lock("y")), "already-held")
}

// endedAncestorIsNotReentered ends an ancestor's hold, after which its descendants are siblings.
func endedAncestorIsNotReentered(s *scene) {
	d := s.connect(longTTL)
	released := d.call(lock("released"))
	child := d.call(under(released, lock("child")))
	d.release(released)
	d.call(reenter(child, "released"))
	d.refused(try(reenter(child, "released")), "not-acquired")

	// The revocation is still in flight, so the client considers the ancestor held.
	broken := d.call(lock("broken"))
	d.proxy.set(dropRevocations)
	s.must(s.rival.Break(s.step(), "broken", broken.Token, client.BreakOptions{Now: true}))
	first := d.call(reenter(broken, "broken"))
	d.refused(try(reenter(broken, "broken")), "not-acquired")
	d.release(first)
	equal(s, "holders after the release", s.info("broken").Held, 0)
}
