//go:build unix

package clients

import client "github.com/lockd/lockd/client/go"

func withParent(parent Response, r Request) Request {
	r.Parent = parent.ID
	return r
}

func reenter(parent Response, name string) Request {
	return Request{Op: "lock", Names: []string{name}, Parent: parent.ID, Reentrant: true}
}

// siblingsExcludeEachOther requests the same lock twice under a parent that does not hold it.
func siblingsExcludeEachOther(fx *fixture) {
	d := fx.connect(longTTL)
	parent := d.call(lock("job"))
	for _, r := range []Request{reenter(parent, "row"), withParent(parent, lock("row"))} {
		first := d.call(r)
		d.callWantError(nonBlocking(r), "not-acquired")
		waiter := d.send(r)
		fx.awaitLock("row", 1, 1)
		d.release(first)
		second := d.wantSuccess(waiter)
		checkEqual(fx, "the second sibling has a newer token", second.Token > first.Token, true)
		d.release(second)
	}
}

func reentersAncestors(fx *fixture) {
	d := fx.connect(longTTL)
	outer := d.call(lock("a"))
	middle := d.call(withParent(outer, lock("b")))
	inner := d.call(reenter(middle, "a"))
	checkEqual(fx, "token of the grandparent's lock", inner.Token, outer.Token)
	innermost := d.call(reenter(inner, "b"))
	checkEqual(fx, "token of the intermediate lock", innermost.Token, middle.Token)
	d.release(innermost)
	d.release(inner)
	checkEqual(fx, "token after the inner release", fx.holder("a").Token, outer.Token)

	d.callWantError(withParent(middle, lock("a")), "already-held")
	d.callWantError(withParent(middle, lock("c", "a")), "already-held")
	d.callWantError(withParent(middle, lease("a", longTTL)), "already-held")
	multiHold := d.call(lock("x", "y"))
	d.callWantError(withParent(multiHold, lock("y")), "already-held")
}

// endedAncestorIsNotReentered checks that requests contend as siblings once the ancestor's hold has
// ended.
func endedAncestorIsNotReentered(fx *fixture) {
	d := fx.connect(longTTL)
	released := d.call(lock("released"))
	child := d.call(withParent(released, lock("child")))
	d.release(released)
	d.call(reenter(child, "released"))
	d.callWantError(nonBlocking(reenter(child, "released")), "not-acquired")

	// The revocation is still in flight, so the client considers the ancestor held.
	broken := d.call(lock("broken"))
	d.proxy.setFilter(dropRevocations)
	fx.must(fx.otherClient.Break(fx.stepContext(), "broken", broken.Token, client.BreakOptions{Now: true}))
	first := d.call(reenter(broken, "broken"))
	d.callWantError(nonBlocking(reenter(broken, "broken")), "not-acquired")
	d.release(first)
	checkEqual(fx, "holders after the release", fx.info("broken").Held, 0)
}

// waitEndsWithParent checks that a nested request leaves the queue when its parent is broken, and
// that it does not queue again when its parent is lost with the session.
func waitEndsWithParent(fx *fixture) {
	d := fx.connect(reportedTTL)
	fx.lockAsOther("child")
	for _, child := range []Request{lock("child"), lease("child", longTTL)} {
		parent := d.call(lock("parent"))
		waiter := d.send(withParent(parent, child))
		fx.awaitLock("child", 1, 1)
		fx.must(fx.otherClient.Break(fx.stepContext(), "parent", parent.Token, client.BreakOptions{Now: true}))
		d.wantError(waiter, "broken")
		fx.awaitLock("child", 1, 0)
	}

	waiter := d.send(withParent(d.call(lock("parent")), lock("child")))
	fx.awaitLock("child", 1, 1)
	d.proxy.setFilter(skipAnHour)
	d.wantError(waiter, "lost")
	fx.awaitLock("child", 1, 0)
}
