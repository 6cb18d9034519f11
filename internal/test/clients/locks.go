//go:build unix

package clients

import (
	"strconv"
	"strings"
	"sync/atomic"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func exclusive(fx *fixture) {
	const name, value = "jobs/größe 🔒", "\"два\"\nlines"
	d := fx.connect(longTTL)
	first := d.call(Request{Op: "lock", Names: []string{name}, Value: value})
	holder := fx.holder(name)
	checkEqual(fx, "token", first.Token, holder.Token)
	checkEqual(fx, "floor", first.Floor, holder.Token)
	checkEqual(fx, "identity", holder.Identity, identity)
	checkEqual(fx, "value", string(holder.Value), value)
	checkEqual(fx, "held", d.held(first), true)
	checkEqual(fx, "valid", d.call(Request{Op: "held", TargetID: first.ID}).Valid, true)
	check := Request{Op: "check", Name: name, Token: first.Token}
	checkEqual(fx, "validity of the holder's token", d.call(check).Validity, "valid")

	d.callWantError(nonBlocking(lock(name)), "not-acquired")
	d.callWantError(Request{Op: "lock", Names: []string{name}, WaitMillis: new(100)}, "not-acquired")
	d.callWantError(lock("control\x01character"), "invalid")
	fx.awaitLock(name, 1, 0)

	lowPriority := d.send(lock(name))
	fx.awaitLock(name, 1, 1)
	highPriority := d.send(Request{Op: "lock", Names: []string{name}, Priority: 1})
	fx.awaitLock(name, 1, 2)
	d.release(first)
	checkEqual(fx, "held after the release", d.held(first), false)
	second := d.wantSuccess(highPriority)
	checkEqual(fx, "previous", second.Previous, "released")
	checkEqual(fx, "validity of a previous holder's token", d.call(check).Validity, "stale")
	d.release(second)
	d.release(d.wantSuccess(lowPriority))
	checkEqual(fx, "validity after the last release", d.call(check).Validity, "free")
}

func shared(fx *fixture) {
	d := fx.connect(longTTL)
	read := Request{Op: "lock", Names: []string{"a"}, Shared: true}
	first, second := d.call(read), d.call(nonBlocking(read))
	checkEqual(fx, "floor", second.Floor, fx.info("a").Floor)
	writer := d.send(lock("a"))
	fx.awaitLock("a", 2, 1)
	d.callWantError(nonBlocking(read), "not-acquired")
	d.release(first)
	checkEqual(fx, "second reader holds the lock", d.held(second), true)
	checkEqual(fx, "mode", fx.holder("a").Mode, client.ModeShared)
	d.release(second)
	checkEqual(fx, "the writer's token", d.wantSuccess(writer).Token, fx.holder("a").Token)
}

func slots(fx *fixture) {
	d := fx.connect(longTTL)
	oneSlot := Request{Op: "lock", Names: []string{"a"}, Slots: 3}
	twoSlotHold := d.call(Request{Op: "lock", Names: []string{"a"}, Slots: 3, Count: 2})
	checkEqual(fx, "first slot", twoSlotHold.Slot, 0)
	checkEqual(fx, "last slot", d.call(oneSlot).Slot, 2)
	d.callWantError(nonBlocking(oneSlot), "not-acquired")
	d.callWantError(lock("a"), "wrong-kind")
	waiter := d.send(oneSlot)
	fx.awaitLock("a", 2, 1)
	d.release(twoSlotHold)
	checkEqual(fx, "freed slot", d.wantSuccess(waiter).Slot, 0)
}

func multipleNames(fx *fixture) {
	d := fx.connect(longTTL)
	d.callWantError(lock("a", "a"), "invalid")
	blocker := fx.lockAsOther("b")
	d.callWantError(nonBlocking(lock("a", "b")), "not-acquired")
	waiter := d.send(lock("a", "b"))
	fx.awaitLock("b", 1, 1)
	checkEqual(fx, "holders of a during the wait", fx.info("a").Held, 0)
	fx.unlockAsOther(blocker)
	multiHold := d.wantSuccess(waiter)
	checkEqual(fx, "token of a", fx.holder("a").Token, multiHold.Token)
	checkEqual(fx, "token of b", fx.holder("b").Token, multiHold.Token)
	d.release(multiHold)
	checkEqual(fx, "holders after the release", fx.info("a").Held+fx.info("b").Held, 0)
}

// manyLocks sends more commands than fit in the session's request window while one request stays
// queued. It closes the connection partway through each batch.
func manyLocks(fx *fixture) {
	const rounds, batch = 3, 180
	d := fx.connect(longTTL)
	first := d.call(lock("a"))
	waiter := d.send(lock("a"))
	for range rounds {
		var ids [batch]int
		for i := range ids {
			ids[i] = d.send(nonBlocking(lock(strconv.Itoa(i))))
		}
		for i, id := range ids {
			ids[i] = d.send(Request{Op: "release", TargetID: d.wantSuccess(id).ID})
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
	for info, err := range fx.otherClient.List(fx.stepContext(), "") {
		fx.must(err)
		checkEqual(fx, "holders of "+info.Name, info.Held, 0)
	}
}

func cancelledWaits(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("a"))
	campaign := Request{Op: "campaign", Name: "a", Value: "v"}
	for _, r := range []Request{lock("a"), lock("b", "a"), lease("a", longTTL), campaign} {
		waiter := d.send(r)
		fx.awaitLock("a", 1, 1)
		d.cancel(waiter)
		fx.awaitLock("a", 1, 0)
	}
	checkEqual(fx, "the session's lock is held", d.held(unrelatedHold), true)
}

// cancelledGrants cancels requests that were granted while the client was disconnected. The client
// must release those grants.
func cancelledGrants(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("unrelated"))
	for _, r := range []Request{lock("a"), lease("a", longTTL)} {
		blocker := fx.lockAsOther("a")
		waiter := d.send(r)
		fx.awaitLock("a", 1, 1)
		d.proxy.setFilter(dropAll)
		fx.unlockAsOther(blocker)
		fx.awaitLock("a", 1, 0)
		d.cancel(waiter)
		d.proxy.reset(passAll)
		fx.awaitLock("a", 0, 0)
	}
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}

func election(fx *fixture) {
	d := fx.connect(longTTL)
	getLeader := Request{Op: "leader", Name: "a"}
	checkEqual(fx, "token without a leader", d.call(getLeader).Token, 0)
	observer := d.send(Request{Op: "observe", Name: "a"})
	checkEqual(fx, "observed token without a leader", d.next(observer, "leader").Token, 0)
	wantLeader := func(want Response) {
		fx.Helper()
		observed := d.next(observer, "leader")
		if observed.Token == 0 { // there was briefly no leader
			observed = d.next(observer, "leader")
		}
		for _, got := range []Response{observed, d.call(getLeader)} {
			checkEqual(fx, "leader", Response{Token: got.Token, Value: got.Value, Identity: got.Identity}, want)
		}
	}

	first := fx.lockAsOther("a", client.Value([]byte("one")))
	wantLeader(Response{Token: first.Token(), Value: "one", Identity: "other client"})
	candidate := d.send(Request{Op: "campaign", Name: "a", Value: "two"})
	fx.awaitLock("a", 1, 1)
	fx.unlockAsOther(first)
	second := d.wantSuccess(candidate)
	wantLeader(Response{Token: second.Token, Value: "two", Identity: identity})
	d.proxy.reset(passAll)
	d.call(Request{Op: "set_value", TargetID: second.ID, Value: "three"})
	wantLeader(Response{Token: second.Token, Value: "three", Identity: identity})
	d.release(second)
	checkEqual(fx, "observed token after the leader resigned", d.next(observer, "leader").Token, 0)
	d.cancel(observer)
}

// errorNamesHolder covers a request that does not wait and one whose wait times out.
func errorNamesHolder(fx *fixture) {
	d := fx.connect(longTTL)
	fx.lockAsOther("a")
	for _, r := range []Request{lock("a"), lease("a", longTTL)} {
		for _, wait := range []int{0, 20} {
			r.WaitMillis = &wait
			resp := d.next(d.send(r), "")
			checkEqual(fx, "error", resp.Error, "not-acquired")
			checkEqual(fx, "holder", resp.Identity, "other client")
			named := strings.Contains(resp.Message, `held by "other client"`)
			checkEqual(fx, "the holder is in "+resp.Message, named, true)
		}
	}
}

// leaderReadsOmitCandidates checks that the cost of finding a leader does not grow with its queue.
func leaderReadsOmitCandidates(fx *fixture) {
	d := fx.connect(longTTL)
	leader := fx.lockAsOther("a")
	for range 3 {
		fx.queueAsOther("a")
	}
	var received atomic.Int64
	d.proxy.setFilter(func(_ *proxyConn, m wire.Message) wire.Message {
		if reply, ok := m.(*wire.LockReply); ok && len(reply.Lock.Waiters) > 1 {
			received.Add(int64(len(reply.Lock.Waiters)))
		}
		if event, ok := m.(*wire.Changed); ok && event.Kind == client.EventWaiting {
			received.Add(1)
		}
		return m
	})
	observer := d.send(Request{Op: "observe", Name: "a"})
	checkEqual(fx, "observed leader", d.next(observer, "leader").Token, leader.Token())
	checkEqual(fx, "leader", d.call(Request{Op: "leader", Name: "a"}).Token, leader.Token())
	checkEqual(fx, "candidates received", received.Load(), 0)
}
