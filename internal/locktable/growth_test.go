package locktable_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestCostDoesNotGrow checks that each kind of entry costs the same in a table that is ten times as
// large.
func TestCostDoesNotGrow(t *testing.T) {
	few, many := newBusyTable(t, 100).costs(), newBusyTable(t, 1000).costs()
	for i, m := range few {
		if a, b := m.cost, many[i].cost; costGrew(a, b, 1) {
			t.Errorf("%s: cost grew from %+v to %+v in a table ten times as large", m.entry, a, b)
		}
	}
}

// TestCostGrowsWithNames checks that an entry with ten times as many names costs at most ten times
// as much.
func TestCostGrowsWithNames(t *testing.T) {
	few, many := newBusyTable(t, 100), newBusyTable(t, 100)
	few.numNames, many.numNames = 6, 60
	manyCosts := many.costs()
	for i, m := range few.costs() {
		if a, b := m.cost, manyCosts[i].cost; costGrew(a, b, 10) {
			t.Errorf("%s: cost grew from %+v to %+v with ten times as many names", m.entry, a, b)
		}
	}
}

// Cluster version 1 scans the queue to skip obsolete records. A timeout must not trigger that scan.
func TestTimeoutCostDoesNotGrowInVersion1(t *testing.T) {
	cost := func(n int) locktable.Cost {
		fx := newV1Fixture(t)
		fx.expect(fx.acquire(fx.open(), locktable.Exclusive, 0, "written").Code, locktable.Granted)
		fx.expect(fx.acquire(fx.open(), locktable.Shared, time.Second, "read", "written").Code, locktable.Queued)
		for range n {
			fx.expect(fx.acquire(fx.open(), locktable.Shared, time.Hour, "read", "written").Code, locktable.Queued)
		}
		fx.clock = 2 * time.Second
		fx.apply(&locktable.Tick{Term: 1})
		return fx.table.Cost()
	}
	if few, many := cost(100), cost(1000); costGrew(few, many, 1) {
		t.Errorf("cost grew from %+v with 100 waiters to %+v with 1000", few, many)
	}
}

func costGrew(a, b locktable.Cost, factor int) bool {
	exceeds := func(a, b, slack int) bool { return b > factor*a+a/4+slack }
	return exceeds(a.Records, b.Records, 4) || exceeds(a.Bytes, b.Bytes, 200) || exceeds(a.Steps, b.Steps, 8)
}

// busyTable is a table with on the order of n sessions, locks, holders and waiters.
type busyTable struct {
	*fixture
	n              int
	numNames       int           // number of names in each measured request
	largestSession session.Ref   // session with n holds and many waiters
	hotWaiters     []session.Ref // the n sessions that wait for "hot", in queue order
	results        []measurement
}

type measurement struct {
	entry string
	cost  locktable.Cost
}

func newBusyTable(t *testing.T, n int) *busyTable {
	t.Helper()
	b := &busyTable{fixture: newFixture(t), n: n, numNames: 1}
	b.largestSession = b.open()
	b.expect(b.acquire(b.largestSession, locktable.Exclusive, 0, "hot").Code, locktable.Granted)
	b.expect(b.acquire(b.largestSession, locktable.Exclusive, 0, "written").Code, locktable.Granted)
	for i := range n {
		ref := b.open()
		b.hotWaiters = append(b.hotWaiters, ref)
		b.expect(b.acquire(ref, locktable.Exclusive, time.Hour, "hot").Code, locktable.Queued)
		b.expect(b.acquire(ref, locktable.Shared, 0, "read").Code, locktable.Granted)
		b.expect(b.acquire(ref, locktable.Shared, time.Hour, "read", "written").Code, locktable.Queued)
		b.expect(b.acquire(b.largestSession, locktable.Exclusive, 0, fmt.Sprint("held/", i)).Code, locktable.Granted)
		b.expect(b.acquire(b.largestSession, locktable.Exclusive, time.Hour, fmt.Sprint("held/", i), "hot").Code,
			locktable.Queued)
	}
	return b
}

// measure applies a command, checks its reply code and records its cost.
func (b *busyTable) measure(entry string, cmd locktable.Command, code locktable.Code) locktable.Reply {
	b.t.Helper()
	reply := b.apply(cmd).Reply
	if reply.Code != code {
		b.t.Fatalf("%s: got %s, want %s", entry, reply.Code, code)
	}
	b.results = append(b.results, measurement{entry, b.table.Cost()})
	return reply
}

func (b *busyTable) costs() []measurement {
	b.t.Helper()
	freeNames := numberedNames("free/", 100, b.numNames)
	leaseID := session.ID{7}
	ref := session.Ref{ID: session.ID{9}}
	ref.Index = b.measure("open", &locktable.Open{ID: ref.ID, TTL: time.Minute}, locktable.OK).Index
	newAcquire := func(mode locktable.Mode, wait time.Duration, names ...string) *locktable.Acquire {
		req := b.request(ref)
		return &locktable.Acquire{Request: req, Names: names, Mode: mode, Wait: wait, Owner: req.Seq}
	}
	held := b.measure("acquire", newAcquire(locktable.Exclusive, 0, freeNames...), locktable.Granted)
	setValue := &locktable.SetValue{Request: b.request(ref), Name: freeNames[0], Token: held.Token, Value: []byte("x")}
	b.measure("set a value", setValue, locktable.OK)
	b.measure("release", &locktable.Release{Request: b.request(ref), Name: freeNames[0], Token: held.Token},
		locktable.OK)
	b.measure("try", newAcquire(locktable.Exclusive, 0, append(freeNames, "hot")...), locktable.Held)

	queuedAcquire := newAcquire(locktable.Shared, time.Hour, append(freeNames, "read", "written")...)
	b.measure("wait", queuedAcquire, locktable.Queued)
	b.measure("wait again", queuedAcquire, locktable.Queued)
	b.measure("cancel", &locktable.Cancel{Request: b.request(ref), Target: queuedAcquire.Seq, Name: "read"},
		locktable.Cancelled)
	b.expect(b.apply(newAcquire(locktable.Shared, time.Second, append(freeNames, "read", "written")...)).Reply.Code,
		locktable.Queued)
	b.clock += 2 * time.Second
	b.measure("time out a wait", &locktable.Tick{Term: 1}, locktable.OK)

	lease := newAcquire(locktable.Exclusive, 0, freeNames...)
	lease.LeaseID, lease.LeaseTTL = leaseID, time.Minute
	token := b.measure("acquire a lease", lease, locktable.Granted).Token
	b.measure("renew a lease", &locktable.RenewLease{Name: freeNames[0], ID: leaseID, Token: token, TTL: time.Hour},
		locktable.OK)
	takeLease := &locktable.TakeLease{
		Name: freeNames[0], ID: leaseID, Token: token, NewID: session.ID{8}, TTL: time.Minute,
	}
	token = b.measure("take over a lease", takeLease, locktable.Granted).Token
	b.measure("retry the takeover", takeLease, locktable.Granted)
	b.measure("release a lease", &locktable.ReleaseLease{Name: freeNames[0], ID: takeLease.NewID, Token: token},
		locktable.OK)
	lease = newAcquire(locktable.Exclusive, 0, freeNames...)
	lease.LeaseID, lease.LeaseTTL = leaseID, time.Second
	b.expect(b.apply(lease).Reply.Code, locktable.Granted)
	b.clock += 2 * time.Second
	b.measure("expire a lease", &locktable.Tick{Term: 1}, locktable.OK)

	b.measure("hand over", &locktable.Release{Request: b.request(b.largestSession), Name: "hot", Token: 1},
		locktable.OK)
	b.expect(b.apply(newAcquire(locktable.Exclusive, 0, freeNames...)).Reply.Code, locktable.Granted)
	b.measure("expire the holder", &locktable.Expire{Term: 1, Lives: []session.Ref{b.hotWaiters[0]}}, locktable.OK)
	b.measure("close a session", &locktable.Close{Session: ref}, locktable.OK)
	return b.results
}

// TestCostWithPrioritiesDoesNotGrow measures requests that need a deadlock search because they
// overtake a waiter or have a contended parent. Each is queued behind n waiters of its own
// priority.
func TestCostWithPrioritiesDoesNotGrow(t *testing.T) {
	for name, c := range map[string]struct{ holder, waiter locktable.Acquire }{
		"writers":                {exclusiveOn("hot"), exclusiveOn("hot")},
		"readers":                {exclusiveOn("hot"), sharedOn("hot")},
		"writers behind readers": {sharedOn("hot"), exclusiveOn("hot")},
		"slots":                  {slotsOn(1, 1, "hot"), slotsOn(1, 1, "hot")},
		"several slots":          {slotsOn(2, 2, "hot"), slotsOn(2, 2, "hot")},
	} {
		costs := func(n int) []locktable.Cost {
			fx := newFixture(t)
			parent := fx.acquireInNewSession(exclusiveOn("parent"), locktable.Granted)
			fx.acquireInNewSession(exclusiveOn("parent"), locktable.Queued)
			fx.acquireInNewSession(childOf(parent, exclusiveOn("child")), locktable.Granted)
			fx.acquireInNewSession(c.holder, locktable.Granted)
			for i := 0; c.holder.Mode == locktable.Shared && i < n; i++ {
				fx.acquireInNewSession(c.holder, locktable.Granted)
			}
			fx.acquireInNewSession(c.waiter, locktable.Queued)
			highPriority := c.waiter
			highPriority.Priority = 1
			for range n {
				fx.acquireInNewSession(highPriority, locktable.Queued)
			}
			plainCost := fx.table.Cost()
			fx.acquireInNewSession(childOf(parent, highPriority), locktable.Queued)
			return []locktable.Cost{plainCost, fx.table.Cost()}
		}
		few, many := costs(100), costs(1000)
		for i := range few {
			if few[i].Steps == 0 || costGrew(few[i], many[i], 1) {
				t.Errorf("%s, request %d: cost grew from %+v with 100 waiters to %+v with 1000",
					name, i, few[i], many[i])
			}
		}
	}
}
