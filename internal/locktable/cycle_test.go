package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

// acquireInNewSession applies an Acquire without a timeout in a new session, and checks the reply
// code and the step limit.
func (fx *fixture) acquireInNewSession(a locktable.Acquire, want locktable.Code) locktable.Reply {
	fx.t.Helper()
	a.Request, a.Wait = fx.request(fx.open()), locktable.Forever
	reply := fx.apply(&a).Reply
	fx.expect(reply.Code, want)
	if steps := fx.table.Cost().Steps; steps > locktable.MaxEntrySteps {
		fx.t.Fatalf("entry %d took %d steps, more than the maximum", fx.index, steps)
	}
	return reply
}

func exclusiveOn(names ...string) locktable.Acquire {
	return locktable.Acquire{Names: names, Mode: locktable.Exclusive}
}

func sharedOn(names ...string) locktable.Acquire {
	return locktable.Acquire{Names: names, Mode: locktable.Shared}
}

func slotsOn(limit, count uint32, names ...string) locktable.Acquire {
	return locktable.Acquire{Names: names, Mode: locktable.Slot, Limit: limit, Count: count}
}

func childOf(parent locktable.Reply, a locktable.Acquire) locktable.Acquire {
	a.Parent = parent.Token
	return a
}

func newFixtureAtVersion(t *testing.T, version uint64) *fixture {
	t.Helper()
	fx := newV1Fixture(t)
	fx.apply(&locktable.Upgrade{Term: 1, Version: version})
	return fx
}

// closeCycle builds a cycle of two requests through the lock "a" and a queue of n waiters. It
// returns the cost of the request that closes the cycle.
func (fx *fixture) closeCycle(holder, waiter locktable.Acquire, n int, want locktable.Code) locktable.Cost {
	fx.t.Helper()
	a := fx.acquireInNewSession(holder, locktable.Granted)
	b := fx.acquireInNewSession(exclusiveOn("b"), locktable.Granted)
	for range n {
		fx.acquireInNewSession(waiter, locktable.Queued)
	}
	fx.acquireInNewSession(childOf(a, exclusiveOn("b")), locktable.Queued)
	fx.acquireInNewSession(childOf(b, waiter), want)
	return fx.table.Cost()
}

func TestDeadlockIsFoundBehindAnyQueue(t *testing.T) {
	for name, c := range map[string][2]locktable.Acquire{
		"writers":       {exclusiveOn("a"), exclusiveOn("a")},
		"readers":       {exclusiveOn("a"), sharedOn("a")},
		"several names": {exclusiveOn("a"), exclusiveOn("a", "c")},
		"one slot":      {slotsOn(1, 1, "a"), slotsOn(1, 1, "a")},
		"lower limit":   {slotsOn(5, 1, "a"), slotsOn(1, 1, "a")},
		"several slots": {slotsOn(3, 2, "a"), slotsOn(3, 2, "a")},
	} {
		t.Run(name, func(t *testing.T) {
			shortQueueCost := newFixture(t).closeCycle(c[0], c[1], 10, locktable.Deadlock)
			longQueueCost := newFixture(t).closeCycle(c[0], c[1], 1000, locktable.Deadlock)
			if shortQueueCost.Steps == 0 || longQueueCost.Steps != shortQueueCost.Steps {
				t.Errorf("%d steps behind 10 waiters and %d behind 1000, want equal and nonzero",
					shortQueueCost.Steps, longQueueCost.Steps)
			}
		})
	}
}

// TestOldVersionsKeepTheirDeadlockSearch checks that cluster versions 3 and 4 keep the results of
// lockd 0.2.0. That search counts no steps, and it misses a deadlock on slots behind a long queue.
func TestOldVersionsKeepTheirDeadlockSearch(t *testing.T) {
	slot := slotsOn(1, 1, "a")
	for _, version := range []uint64{locktable.VersionBreak, locktable.VersionAccounts} {
		for n, want := range map[int]locktable.Code{100: locktable.Deadlock, 320: locktable.Queued} {
			if cost := newFixtureAtVersion(t, version).closeCycle(slot, slot, n, want); cost.Steps != 0 {
				t.Errorf("version %d, %d waiters: %d steps, want 0", version, n, cost.Steps)
			}
		}
	}
}

// TestDeadlockThroughOtherWaiters covers cycles that depend on a waiter ahead of the request.
func TestDeadlockThroughOtherWaiters(t *testing.T) {
	type requests = []locktable.Acquire
	for name, c := range map[string]struct {
		// holder acquires "a". Its child waits for "b", which the request's parent holds.
		holder  locktable.Acquire
		waiters requests
		request locktable.Acquire
		want    locktable.Code
	}{
		"reader behind a writer": {
			sharedOn("a"), requests{exclusiveOn("a")}, sharedOn("a"), locktable.Deadlock,
		},
		"several names": {
			exclusiveOn("a"), requests{exclusiveOn("a", "c")}, exclusiveOn("c"), locktable.Deadlock,
		},
		"behind a multi-slot waiter": {
			slotsOn(2, 1, "a"), requests{slotsOn(2, 2, "a")}, slotsOn(2, 1, "a"), locktable.Deadlock,
		},
		"a slot becomes free": {
			slotsOn(2, 1, "a"), requests{slotsOn(2, 1, "a")}, slotsOn(2, 1, "a"), locktable.Queued,
		},
	} {
		for _, version := range []uint64{locktable.VersionAccounts, locktable.MaxVersion} {
			t.Run(fmt.Sprint(name, "/", version), func(t *testing.T) {
				fx := newFixtureAtVersion(t, version)
				a := fx.acquireInNewSession(c.holder, locktable.Granted)
				b := fx.acquireInNewSession(exclusiveOn("b"), locktable.Granted)
				if c.holder.Mode == locktable.Slot {
					fx.acquireInNewSession(c.holder, locktable.Granted)
				}
				for _, w := range c.waiters {
					fx.acquireInNewSession(w, locktable.Queued)
				}
				fx.acquireInNewSession(childOf(a, exclusiveOn("b")), locktable.Queued)
				fx.acquireInNewSession(childOf(b, c.request), c.want)
			})
		}
	}
}

// TestDeadlockSearchStopsAtItsBudget searches a graph that is larger than one entry may visit.
func TestDeadlockSearchStopsAtItsBudget(t *testing.T) {
	fx := newFixture(t)
	fx.acquireInNewSession(exclusiveOn("a"), locktable.Granted)
	parent := fx.acquireInNewSession(exclusiveOn("b"), locktable.Granted)
	for range 300 { // too many to rule out a cycle through "b" without a search
		fx.acquireInNewSession(exclusiveOn("b", "c"), locktable.Queued)
	}
	multiLock := exclusiveOn(append(numberedNames("n/", 0, locktable.MaxNames-1), "a")...)
	for range 300 {
		fx.acquireInNewSession(multiLock, locktable.Queued)
	}
	fx.acquireInNewSession(childOf(parent, exclusiveOn("a")), locktable.Queued)
	if steps := fx.table.Cost().Steps; steps < locktable.MaxEntrySteps/2 {
		t.Errorf("the search took %d steps, too few to reach its budget", steps)
	}
}

// TestDeadlockSearchSkipsHoldersThatDoNotWait closes a cycle through the last of many readers. Each
// reader has a nested hold, but only the last one waits.
func TestDeadlockSearchSkipsHoldersThatDoNotWait(t *testing.T) {
	steps := func(readers int) int {
		fx := newFixture(t)
		outer := fx.acquireInNewSession(exclusiveOn("outer"), locktable.Granted)
		var nested locktable.Reply
		for i := range readers {
			reader := fx.acquireInNewSession(sharedOn("catalog"), locktable.Granted)
			nested = fx.acquireInNewSession(childOf(reader, exclusiveOn(fmt.Sprint("item/", i))), locktable.Granted)
		}
		fx.acquireInNewSession(childOf(nested, exclusiveOn("outer")), locktable.Queued)
		fx.acquireInNewSession(childOf(outer, exclusiveOn("catalog")), locktable.Deadlock)
		return fx.table.Cost().Steps
	}
	if few, many := steps(10), steps(1000); few != many {
		t.Errorf("%d steps with 10 readers and %d with 1000, want the same", few, many)
	}
}
