package locktable_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// numberedNames returns n names that consist of prefix and a number, counting up from first.
func numberedNames(prefix string, first, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprint(prefix, first+i)
	}
	return list
}

// A session with many multi-lock waiters expires. Each waiter is one record, but removing it leaves
// all but one of its locks empty. Removing those locks must not exceed the entry limits.
func TestExpiredMultiLockWaitsAreRemovedIncrementally(t *testing.T) {
	fx := newFixture(t)
	holder, expiredSession := fx.open(), fx.open()
	const waits = 600
	for i := range waits {
		held := fmt.Sprint("held/", i/locktable.MaxRecordsPerName)
		if i%locktable.MaxRecordsPerName == 0 {
			fx.expect(fx.acquire(holder, locktable.Exclusive, 0, held).Code, locktable.Granted)
		}
		requested := append(numberedNames("free/", i*locktable.MaxNames, locktable.MaxNames-1), held)
		reply := fx.acquire(expiredSession, locktable.Exclusive, locktable.Forever, requested...)
		fx.expect(reply.Code, locktable.Queued)
		fx.table.Cut()
	}
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}})
	fx.checkEntryLimits()
	fx.tickAll()
	if locks, _, _ := fx.table.Len(); locks != (waits+locktable.MaxRecordsPerName-1)/locktable.MaxRecordsPerName {
		t.Fatalf("got %d locks, want only the holder's", locks)
	}
}

// Removing each waiter of an expired session frees many locks whose next waiter is still blocked on
// another lock. Scanning these locks must not exceed the entry limits.
func TestExpiredWaitersAheadOfBlockedWaiters(t *testing.T) {
	fx := newFixture(t)
	holder, expiredSession, nextSession := fx.open(), fx.open(), fx.open()
	const waits = 200
	for i := range waits {
		held := fmt.Sprint("held/", i/locktable.MaxRecordsPerName)
		if i%locktable.MaxRecordsPerName == 0 {
			fx.expect(fx.acquire(holder, locktable.Exclusive, 0, held).Code, locktable.Granted)
		}
		requested := append(numberedNames("free/", i*locktable.MaxNames, locktable.MaxNames-1), held)
		reply := fx.acquire(expiredSession, locktable.Exclusive, locktable.Forever, requested...)
		fx.expect(reply.Code, locktable.Queued)
		fx.expect(fx.acquire(nextSession, locktable.Exclusive, locktable.Forever, requested...).Code, locktable.Queued)
		fx.table.Cut()
	}
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}})
	fx.checkEntryLimits()
	fx.tickAll()
	if _, got := fx.table.Totals(); got != waits {
		t.Fatalf("got %d waits, want %d", got, waits)
	}
}

// One request acquires a lock from each of many expired multi-lock holds. Removing those holds adds
// a tombstone for each of their other locks, which must not exceed the entry limits.
func TestAcquireOverManyExpiredMultiLockHolds(t *testing.T) {
	fx := newV1Fixture(t)
	expiredSession, nextSession := fx.open(), fx.open()
	for i := range 1 << 16 / locktable.MaxNames { // Fill the table with tombstones.
		batch := numberedNames("old/", i*locktable.MaxNames, locktable.MaxNames)
		fx.expect(fx.acquire(expiredSession, locktable.Exclusive, 0, batch...).Code, locktable.Granted)
		fx.table.Cut()
	}
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}})
	fx.checkEntryLimits()
	fx.tickAll()

	expiredSession = fx.open()
	var requested []string
	for i := range 600 {
		all := numberedNames("new/", i*locktable.MaxNames, locktable.MaxNames)
		fx.expect(fx.acquire(expiredSession, locktable.Exclusive, 0, all...).Code, locktable.Granted)
		if i >= 600-locktable.MaxNames {
			requested = append(requested, all[0])
		}
		fx.table.Cut()
	}
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}})
	fx.checkEntryLimits()
	reply := fx.acquire(nextSession, locktable.Exclusive, 0, requested...)
	fx.expect(reply.Code, locktable.Granted)
	fx.checkEntryLimits()
	fx.tickAll()
	if locks, _, _ := fx.table.Len(); locks != locktable.MaxNames {
		t.Fatalf("got %d locks, want %d", locks, locktable.MaxNames)
	}
}

// The shared holds of expired sessions are removed within the entry limits too. The first session
// fills the table with tombstones, so each later tombstone evicts an old one.
func TestExpiredMultiLockReadersAreRemovedIncrementally(t *testing.T) {
	tier.Full(t)
	fx := newFixture(t)
	for range 3 {
		expiredSession := fx.open()
		for i := range 1 << 16 / locktable.MaxNames {
			batch := numberedNames("old/", i*locktable.MaxNames, locktable.MaxNames)
			fx.expect(fx.acquire(expiredSession, locktable.Shared, 0, batch...).Code, locktable.Granted)
			fx.table.Cut()
		}
		fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}})
		fx.checkEntryLimits()
		fx.tickAll()
	}
}

// An entry stays within the limits even if a deadline triggers many grants with large values and
// the command itself has the maximum size.
func TestLargestRequestAfterLargeGrants(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	lease := func(mode locktable.Mode, wait time.Duration, value int, names ...string) locktable.Command {
		req := fx.request(s)
		return &locktable.Acquire{
			Request:  req,
			Names:    names,
			Mode:     mode,
			Wait:     wait,
			Owner:    req.Seq,
			LeaseID:  session.ID{1},
			LeaseTTL: time.Second,
			Value:    make([]byte, value),
			Metadata: make([]byte, session.MaxMetadata),
		}
	}
	longNames := numberedNames(strings.Repeat("n", locktable.MaxNameLen-3), 100, locktable.MaxNames)
	for _, name := range longNames {
		fx.expect(fx.apply(lease(locktable.Exclusive, 0, 0, name)).Reply.Code, locktable.Granted)
	}
	fx.clock = time.Second
	fx.tickAll() // The expired leases leave tombstones.
	fx.expect(fx.apply(lease(locktable.Exclusive, 0, 0, "x")).Reply.Code, locktable.Granted)
	for range 10 {
		fx.expect(fx.apply(lease(locktable.Shared, locktable.Forever, locktable.MaxValueLen, "x")).Reply.Code,
			locktable.Queued)
	}
	fx.table.Cut()
	fx.clock = 2 * time.Second
	applied := fx.apply(lease(locktable.Exclusive, 0, locktable.MaxValueLen, longNames...))
	fx.expect(applied.Reply.Code, locktable.Granted)
	if len(finishedWaits(applied.Effects)) == 0 {
		t.Fatal("the entry granted no waiter, want grants before the command")
	}
	fx.checkEntryLimits()
	fx.tickAll()
}

// An expired session's hold on "y" has not been removed yet when "x" is released. A request for
// both locks must not overtake an earlier waiter for "y". Its reply must report that the previous
// hold expired.
func TestGrantAfterObsoleteHoldKeepsQueueOrder(t *testing.T) {
	for _, test := range []struct {
		name          string
		mode          locktable.Mode
		earlierWaiter bool // another request waits for y first
		wantOrder     []int
	}{
		{"alone", locktable.Exclusive, false, []int{2}},
		{"behind an earlier waiter", locktable.Shared, true, []int{1, 2}},
	} {
		t.Run(test.name, func(t *testing.T) {
			fx := newFixture(t)
			holder, expiredSession := fx.open(), fx.open()
			waiters := []session.Ref{1: fx.open(), 2: fx.open()}
			for _, name := range numberedNames("dead/", 0, 2*locktable.MaxEntryRecords) {
				fx.expect(fx.acquire(expiredSession, locktable.Exclusive, 0, name).Code, locktable.Granted)
				fx.table.Cut()
			}
			fx.expect(fx.acquire(holder, locktable.Exclusive, 0, "x").Code, locktable.Granted)
			x := fx.table.Counter()
			fx.expect(fx.acquire(expiredSession, locktable.Exclusive, 0, "y").Code, locktable.Granted)
			wantPrevious := locktable.HoldEnd{How: locktable.Expired, Token: fx.table.Counter()}
			if test.earlierWaiter {
				fx.expect(fx.acquire(waiters[1], test.mode, locktable.Forever, "y").Code, locktable.Queued)
			}
			fx.expect(fx.acquire(waiters[2], test.mode, locktable.Forever, "x", "y").Code, locktable.Queued)
			expire := &locktable.Expire{Term: 1, Lives: []session.Ref{expiredSession}}
			finished := finishedWaits(fx.apply(expire).Effects)
			release := &locktable.Release{Request: fx.request(holder), Name: "x", Token: x}
			finished = append(finished, finishedWaits(fx.apply(release).Effects)...)
			for fx.table.Work().Left {
				finished = append(finished, finishedWaits(fx.apply(&locktable.Tick{Term: 1}).Effects)...)
			}
			if len(finished) != len(test.wantOrder) {
				t.Fatalf("got %d finished waits, want %d: %+v", len(finished), len(test.wantOrder), finished)
			}
			for i, e := range finished {
				if e.Session != waiters[test.wantOrder[i]] || e.Reply.Code != locktable.Granted ||
					e.Reply.Previous != wantPrevious {
					t.Errorf("finished wait %d = %+v, want a grant in queue order that reports the expired hold", i, e)
				}
			}
		})
	}
}

// A lease counts against the session that acquired it until the lease ends, even across a restart.
func TestLeasesCountAgainstSession(t *testing.T) {
	fx := newFixture(t)
	ref := fx.open()
	lease := func(name string, wait time.Duration) locktable.Reply {
		return fx.apply(&locktable.Acquire{
			Request:  fx.request(ref),
			Names:    []string{name},
			Mode:     locktable.Exclusive,
			Wait:     wait,
			LeaseID:  session.ID{1},
			LeaseTTL: time.Minute,
			Delay:    time.Second,
		}).Reply
	}
	checkCount := func(want int) {
		t.Helper()
		if got := fx.table.LeaseCount(ref); got != want {
			t.Fatalf("entry %d: LeaseCount = %d, want %d", fx.index, got, want)
		}
	}
	a, b := lease("a", 0).Token, lease("b", 0).Token
	fx.expect(lease("a", time.Hour).Code, locktable.Queued)
	lease("c", 0)
	checkCount(3)
	fx.apply(&locktable.ReleaseLease{Name: "a", ID: session.ID{1}, Token: a}) // grants the waiter
	checkCount(3)
	store := newMemStore()
	store.lastChanges = fx.table.All()
	for _, record := range store.lastChanges.Records {
		store.records[string(record.Key)] = record.Value
	}
	fx.table = store.load(t)
	checkCount(3)
	fx.apply(&locktable.TakeLease{Name: "b", ID: session.ID{1}, Token: b, NewID: session.ID{2}, TTL: time.Minute})
	checkCount(2)

	fx.table.AddLeaseCount(ref, locktable.MaxSessionHolds-4) // The finished waiter counts too.
	fx.expect(fx.acquire(ref, locktable.Exclusive, 0, "d").Code, locktable.Granted)
	fx.expect(lease("e", 0).Code, locktable.TooManyHolds)
	fx.expect(fx.acquire(ref, locktable.Exclusive, 0, "e").Code, locktable.TooManyHolds)
	fx.table.AddLeaseCount(ref, 4-locktable.MaxSessionHolds)
	fx.clock = time.Minute
	fx.apply(&locktable.Tick{Term: 1})
	checkCount(0)
}
