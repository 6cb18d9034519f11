package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// A serviceLoad describes callers that share a session and request the lock "hot".
type serviceLoad struct {
	name string
	// request returns the request of caller i of n.
	request func(i, n int) locktable.Acquire
	// outer returns the hold in which that request is nested. It is nil if there is none.
	outer func(i int) locktable.Acquire
	// fanOut nests all requests in one hold of "hot".
	fanOut bool
}

func serviceLoads() []serviceLoad {
	exclusive := func(int, int) locktable.Acquire { return exclusiveOn("hot") }
	tenSlots := func(int, int) locktable.Acquire { return slotsOn(10, 1, "hot") }
	halfSlots := func(_, n int) locktable.Acquire { return slotsOn(uint32(n/2), 1, "hot") }
	account := func(i int) locktable.Acquire { return exclusiveOn(fmt.Sprint("account/", i)) }
	readers := func(i, n int) locktable.Acquire {
		if i%(n/2) == 0 {
			return exclusiveOn("hot")
		}
		return sharedOn("hot")
	}
	return []serviceLoad{
		{name: "exclusive", request: exclusive},
		{name: "shared", request: readers},
		{name: "slots", request: tenSlots},
		{name: "many slots", request: halfSlots},
		{name: "mixed limits", request: func(i, _ int) locktable.Acquire { return slotsOn(uint32(3+i%7), 1, "hot") }},
		{name: "nested exclusive", request: exclusive, outer: account},
		{name: "nested shared", request: readers, outer: account},
		{name: "nested slots", request: tenSlots, outer: account},
		{name: "nested in a reader", request: halfSlots, outer: func(int) locktable.Acquire { return sharedOn("all") }},
		{name: "nested many slots", request: halfSlots, outer: account},
		{name: "fan-out", request: tenSlots, fanOut: true},
	}
}

// serve lets n callers acquire their outer locks, then request "hot", and then release everything
// in the order of the grants. It returns the total number of steps.
func (load *serviceLoad) serve(fx *fixture, ref session.Ref, n int) (steps int) {
	var granted []uint64 // tokens of "hot"
	var ackedWaits []uint64
	apply := func(cmd locktable.Command) locktable.Reply {
		applied := fx.apply(cmd)
		steps += fx.table.Cost().Steps
		for _, e := range applied.Effects {
			if e.Kind == locktable.WaitEnded {
				granted, ackedWaits = append(granted, e.Reply.Token), append(ackedWaits, e.Seq)
			}
		}
		if fx.table.Full() {
			fx.table.Cut()
		}
		return applied.Reply
	}
	acquire := func(a locktable.Acquire, parent uint64) locktable.Reply {
		a.Request, a.Wait, a.Parent = fx.request(ref), locktable.Forever, parent
		a.Owner = a.Seq
		return apply(&a)
	}
	release := func(name string, token uint64) {
		cmd := &locktable.Release{Request: fx.request(ref), Name: name, Token: token}
		acked := min(len(ackedWaits), locktable.MaxAckedWaiters)
		cmd.Seen, ackedWaits = ackedWaits[:acked], ackedWaits[acked:]
		fx.expect(apply(cmd).Code, locktable.OK)
	}
	var root uint64
	if load.fanOut {
		root = acquire(load.request(0, n), 0).Token
		defer release("hot", root)
	}
	parents := make([]uint64, n)
	for i := range parents {
		parents[i] = root
		if load.outer != nil {
			parents[i] = acquire(load.outer(i), 0).Token
		}
	}
	for i, parent := range parents {
		if reply := acquire(load.request(i, n), parent); reply.Code == locktable.Granted {
			granted = append(granted, reply.Token)
		} else {
			fx.expect(reply.Code, locktable.Queued)
		}
	}
	for i, parent := range parents {
		release("hot", granted[i])
		if load.outer != nil {
			release(load.outer(i).Names[0], parent)
		}
	}
	return steps
}

func TestStepsPerGrantDoNotGrowInOneSession(t *testing.T) {
	for _, load := range serviceLoads() {
		stepsPerGrant := func(n int) float64 {
			fx := newFixture(t)
			steps := load.serve(fx, fx.open(), n)
			if holds, waits := fx.table.Totals(); holds+waits != 0 {
				t.Errorf("%s: %d callers left %d holds and %d waiters", load.name, n, holds, waits)
			}
			return float64(steps) / float64(n)
		}
		if few, many := stepsPerGrant(100), stepsPerGrant(2000); many > 1.25*few {
			t.Errorf("%s: %.1f steps per grant with 100 callers, and %.1f with 2000", load.name, few, many)
		}
	}
}

func BenchmarkOneSession(b *testing.B) {
	for _, load := range serviceLoads() {
		for _, n := range []int{100, 10_000, 100_000} {
			b.Run(fmt.Sprint(load.name, "/", n), func(b *testing.B) {
				fx := newFixture(b)
				ref := fx.open()
				for b.Loop() {
					load.serve(fx, ref, n)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/grant")
			})
		}
	}
}

func TestOwnerOfLargeLockHasOneRecord(t *testing.T) {
	fx := newFixture(t)
	ref := fx.open()
	acquire := func(mode locktable.Mode, owner uint64) locktable.Reply {
		return fx.apply(&locktable.Acquire{
			Request: fx.request(ref), Names: []string{"a"}, Mode: mode, Owner: owner, Wait: locktable.Forever,
		}).Reply
	}
	const n = 200
	first := acquire(locktable.Shared, 0)
	for owner := uint64(1); owner < n; owner++ {
		fx.expect(acquire(locktable.Shared, owner).Code, locktable.Granted)
	}
	fx.expect(acquire(locktable.Exclusive, n).Code, locktable.Queued)
	for owner := range uint64(n + 1) {
		fx.expect(acquire(locktable.Shared, owner).Code, locktable.AlreadyHeld)
	}
	fx.apply(&locktable.Release{Request: fx.request(ref), Name: "a", Token: first.Token})
	fx.expect(acquire(locktable.Shared, 0).Code, locktable.Queued)
}

// TestOwnLockIsRejectedAmongManyHolders requests a lock that an ancestor holds together with more
// nested holders than a search can visit.
func TestOwnLockIsRejectedAmongManyHolders(t *testing.T) {
	const n = locktable.MaxEntrySteps
	for name, c := range map[string][2]locktable.Acquire{
		"upgrade":   {sharedOn("a"), exclusiveOn("a")},
		"all slots": {slotsOn(n, 1, "a"), slotsOn(locktable.MaxRequestSlots, locktable.MaxRequestSlots, "a")},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newFixture(t)
			var child locktable.Reply
			for range n {
				holder := fx.acquireInNewSession(c[0], locktable.Granted)
				child = fx.acquireInNewSession(childOf(holder, sharedOn("b")), locktable.Granted)
			}
			fx.acquireInNewSession(childOf(child, c[1]), locktable.Deadlock)
		})
	}
}
