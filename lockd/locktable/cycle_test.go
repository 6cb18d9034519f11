package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
)

// waitFor applies an Acquire without a timeout in a new session, and checks the reply code and the
// step limit.
func (fx *fixture) waitFor(a locktable.Acquire, want locktable.Code) locktable.Reply {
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

// closeCycle builds a cycle of two requests through the lock "a" and a queue of n waiters.
func (fx *fixture) closeCycle(holder, waiter locktable.Acquire, n int, want locktable.Code) locktable.Cost {
	fx.t.Helper()
	a, b := fx.waitFor(holder, locktable.Granted), fx.waitFor(exclusiveOn("b"), locktable.Granted)
	for range n {
		fx.waitFor(waiter, locktable.Queued)
	}
	fx.waitFor(childOf(a, exclusiveOn("b")), locktable.Queued)
	fx.waitFor(childOf(b, waiter), want)
	return fx.table.Cost()
}

func TestDeadlockIsFoundBehindAnyQueue(t *testing.T) {
	for name, c := range map[string][2]locktable.Acquire{
		"writers":       {exclusiveOn("a"), exclusiveOn("a")},
		"readers":       {exclusiveOn("a"), sharedOn("a")},
		"several names": {exclusiveOn("a"), exclusiveOn("a", "c")},
		"one slot":      {slotsOn(1, 1, "a"), slotsOn(1, 1, "a")},
		"several slots": {slotsOn(3, 2, "a"), slotsOn(3, 2, "a")},
	} {
		t.Run(name, func(t *testing.T) {
			few := newFixture(t).closeCycle(c[0], c[1], 10, locktable.Deadlock)
			many := newFixture(t).closeCycle(c[0], c[1], 1000, locktable.Deadlock)
			if few.Steps == 0 || many.Steps != few.Steps {
				t.Errorf("%d steps behind 10 waiters and %d behind 1000, want equal and nonzero", few.Steps, many.Steps)
			}
		})
	}
}

// TestOldVersionsKeepTheirDeadlockSearch checks results that must match release 0.2.0. Its search
// counts no steps, and it misses a deadlock on slots behind a long queue.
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
		holder  locktable.Acquire // has a child that waits for "b", the request's parent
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
		"behind a wide waiter": {
			slotsOn(2, 1, "a"), requests{slotsOn(2, 2, "a")}, slotsOn(2, 1, "a"), locktable.Deadlock,
		},
		"a slot becomes free": {
			slotsOn(2, 1, "a"), requests{slotsOn(2, 1, "a")}, slotsOn(2, 1, "a"), locktable.Queued,
		},
	} {
		for _, version := range []uint64{locktable.VersionAccounts, locktable.MaxVersion} {
			t.Run(fmt.Sprint(name, "/", version), func(t *testing.T) {
				fx := newFixtureAtVersion(t, version)
				a, b := fx.waitFor(c.holder, locktable.Granted), fx.waitFor(exclusiveOn("b"), locktable.Granted)
				if c.holder.Mode == locktable.Slot {
					fx.waitFor(c.holder, locktable.Granted)
				}
				for _, w := range c.waiters {
					fx.waitFor(w, locktable.Queued)
				}
				fx.waitFor(childOf(a, exclusiveOn("b")), locktable.Queued)
				fx.waitFor(childOf(b, c.request), c.want)
			})
		}
	}
}

// TestDeadlockSearchStopsAtItsBudget searches a graph that is larger than one entry may visit.
func TestDeadlockSearchStopsAtItsBudget(t *testing.T) {
	fx := newFixture(t)
	fx.waitFor(exclusiveOn("a"), locktable.Granted)
	parent := fx.waitFor(exclusiveOn("b"), locktable.Granted)
	fx.waitFor(exclusiveOn("b"), locktable.Queued)
	wide := exclusiveOn(append(names("n/", 0, locktable.MaxNames-1), "a")...)
	for range 300 {
		fx.waitFor(wide, locktable.Queued)
	}
	fx.waitFor(childOf(parent, exclusiveOn("a")), locktable.Queued)
	if steps := fx.table.Cost().Steps; steps < locktable.MaxEntrySteps/2 {
		t.Errorf("the search took %d steps, too few to reach its budget", steps)
	}
}
