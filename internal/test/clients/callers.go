//go:build unix

package clients

import (
	"fmt"
	"os"
	"strconv"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// callersPerName is more than an older cluster version allows for one session and name.
const callersPerName = 70

// callersWaitInOrder queues another process between the callers of one client.
func callersWaitInOrder(fx *fixture) {
	d := fx.connect(longTTL)
	blocker := fx.lockAsOther("a")
	var waiters []int
	queue := func(ahead int) {
		for range callersPerName {
			waiters = append(waiters, d.send(lock("a")))
			fx.awaitLock("a", 1, ahead+len(waiters))
		}
	}
	queue(0)
	otherProcess := fx.queueAsOther("a")
	queue(1)
	fx.unlockAsOther(blocker)
	for i, id := range waiters {
		if i == callersPerName {
			fx.unlockAsOther(otherProcess())
		}
		d.release(d.wantSuccess(id))
	}
}

func callersHoldTogether(fx *fixture) {
	d := fx.connect(longTTL)
	for range callersPerName {
		d.call(Request{Op: "lock", Names: []string{"shared"}, Shared: true})
		d.call(slotOf("slots", callersPerName))
	}
	checkEqual(fx, "shared holders", fx.info("shared").Held, callersPerName)
	checkEqual(fx, "holders of slots", fx.info("slots").Held, callersPerName)
}

// burstIsServed starts more callers than fit in a session's request window. If LOCKD_CALLERS sets
// their number, it also logs the client's CPU time per grant, relative to bursts of 100.
func burstIsServed(fx *fixture) {
	d := fx.connect(longTTL)
	text := os.Getenv("LOCKD_CALLERS")
	burst := func(callers int) (cpuMicros float64) {
		id := d.send(Request{Op: "burst", Name: "a", Count: callers})
		if text == "" {
			d.awaitLastGrant(id, "a")
		}
		resp := d.wantSuccess(id)
		checkEqual(fx, fmt.Sprintf("grants (first failure: %s)", resp.Kind), resp.Granted, callers)
		return resp.CPUMicros
	}
	if text == "" {
		burst(1200)
		return
	}
	callers, err := strconv.Atoi(text)
	fx.must(err)
	var few, many float64
	for range 2 { // the first round warms the client up
		few, many = 0, burst(callers)
		for range callers / 100 {
			few += burst(100)
		}
	}
	fx.Logf("CPU per grant: %.0f µs with %d callers, %.0f µs with 100, ratio %.2f",
		many/float64(callers), callers, few/float64(callers), many/few)
}

// awaitLastGrant waits for the response to a burst, for as long as the lock changes hands. Each
// handover takes a commit, so a long queue can outlast the time limit of one step.
func (d *driver) awaitLastGrant(id int, name string) {
	d.fixture.Helper()
	var newest uint64
	for isDone := false; !isDone; {
		previous := newest
		d.fixture.await("the next grant of the burst", func() bool {
			d.drain()
			isDone = d.find(id, "") >= 0
			for _, h := range d.fixture.info(name).Holders {
				newest = h.Token
			}
			return isDone || newest != previous
		})
		if !isDone {
			time.Sleep(quietPeriod)
		}
	}
}

func slotOf(name string, slots int) Request {
	return Request{Op: "lock", Names: []string{name}, Slots: slots}
}

// semaphoreSizesDiffer runs replicas that disagree about the size, as during a rollout.
func semaphoreSizesDiffer(fx *fixture) {
	d := fx.connect(longTTL)
	old := fx.lockAsOther("a", client.Slots(2))
	d.call(slotOf("a", 3))
	d.callWantError(nonBlocking(slotOf("a", 3)), "not-acquired") // the old replica allows two
	fx.unlockAsOther(old)
	second, third := d.call(slotOf("a", 3)), d.call(slotOf("a", 3))

	oldAgain := fx.queueAsOther("a", client.Slots(2))
	d.release(third)
	fx.awaitLock("a", 2, 1)
	d.release(second)
	oldAgain()
}

// requestForOwnLockFails checks the requests that a block makes without naming their parent.
func requestForOwnLockFails(fx *fixture) {
	d := fx.connect(longTTL)
	first := d.enter(with("a"))
	second := d.send(with("a"))
	fx.awaitLock("a", 1, 1)
	d.finish(first)
	checkEqual(fx, "error of an unrelated caller", d.finish(d.next(second, "entered")), "")

	d.callWantError(Request{Op: "with", Name: "b", Nested: true}, "already-held")
	fx.awaitLock("b", 0, 0)
}

func detachedTaskQueues(fx *fixture) {
	d := fx.connect(longTTL)
	block := d.enter(Request{Op: "with", Name: "a", Detached: true})
	fx.awaitLock("a", 1, 1)
	fx.wantKept("a")
	checkEqual(fx, "error of the block", d.finish(block), "")
	checkEqual(fx, "the task has a newer token", d.next(block.ID, "detached").Token > block.Token, true)
}

func electionOptions(fx *fixture) {
	d := fx.connect(longTTL)
	d.callWantError(Request{Op: "elect", Name: "a", Slots: 2}, "invalid")
	d.callWantError(Request{Op: "elect", Name: "a", Shared: true}, "invalid")
	d.enter(Request{Op: "elect", Name: "a", Value: "address"})
	checkEqual(fx, "value of the leader", string(fx.holder("a").Value), "address")
}
