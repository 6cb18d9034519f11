package locktable_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// TestCostDoesNotGrow applies each kind of entry to a state with n of everything, and to one with ten times as much: it must take as much.
func TestCostDoesNotGrow(t *testing.T) {
	few, many := newBusy(t, 100).costs(), newBusy(t, 1000).costs()
	for i, of := range few {
		if a, b := of.cost, many[i].cost; grown(a, b, 1) {
			t.Errorf("%s: %+v, with ten times as much of everything %+v", of.entry, a, b)
		}
	}
}

// TestCostGrowsWithNames: an entry for ten times as many names takes ten times as much at most.
func TestCostGrowsWithNames(t *testing.T) {
	few, many := newBusy(t, 100), newBusy(t, 100)
	few.names, many.names = 6, 60
	manyCosts := many.costs()
	for i, of := range few.costs() {
		if a, b := of.cost, manyCosts[i].cost; grown(a, b, 10) {
			t.Errorf("%s: %+v, with ten times as many names %+v", of.entry, a, b)
		}
	}
}

// A waiter whose time is over is no reason to look at all that wait beside it. The first release counts records as gone that are still there.
func TestTimeOutCostsTheSameInVersionOne(t *testing.T) {
	cost := func(n int) locktable.Cost {
		r := newReleasedRun(t)
		r.want(r.acquire(r.open(), locktable.Exclusive, 0, "written").Code, locktable.Granted)
		r.want(r.acquire(r.open(), locktable.Shared, time.Second, "read", "written").Code, locktable.Queued)
		for range n {
			r.want(r.acquire(r.open(), locktable.Shared, time.Hour, "read", "written").Code, locktable.Queued)
		}
		r.clock = 2 * time.Second
		r.apply(&locktable.Tick{Term: 1})
		return r.table.Cost()
	}
	if few, many := cost(100), cost(1000); grown(few, many, 1) {
		t.Errorf("beside 100 others %+v, beside 1000 %+v", few, many)
	}
}

func grown(a, b locktable.Cost, times int) bool {
	more := func(a, b, most int) bool { return b > times*a+a/4+most }
	return more(a.Records, b.Records, 4) || more(a.Bytes, b.Bytes, 200) || more(a.Steps, b.Steps, 8)
}

// busy is a state with so many sessions, locks, holders and waiters.
type busy struct {
	*run
	n     int
	names int            // of each request that is measured
	most  session.Life   // has n holds and n waits
	hot   []session.Life // of n that wait for "hot", in their order
	all   []measured
}

type measured struct {
	entry string
	cost  locktable.Cost
}

func newBusy(t *testing.T, n int) *busy {
	t.Helper()
	b := &busy{run: newRun(t), n: n, names: 1}
	b.most = b.open()
	b.want(b.acquire(b.most, locktable.Exclusive, 0, "hot").Code, locktable.Granted)
	b.want(b.acquire(b.most, locktable.Exclusive, 0, "written").Code, locktable.Granted)
	for i := range n {
		life := b.open()
		b.hot = append(b.hot, life)
		b.want(b.acquire(life, locktable.Exclusive, time.Hour, "hot").Code, locktable.Queued)
		b.want(b.acquire(life, locktable.Shared, 0, "read").Code, locktable.Granted)
		b.want(b.acquire(life, locktable.Shared, time.Hour, "read", "written").Code, locktable.Queued)
		b.want(b.acquire(b.most, locktable.Exclusive, 0, fmt.Sprint("held/", i)).Code, locktable.Granted)
		b.want(b.acquire(b.most, locktable.Exclusive, time.Hour, fmt.Sprint("held/", i), "hot").Code, map[bool]locktable.Code{
			true: locktable.Queued, false: locktable.TooManyHere,
		}[i < locktable.RecordsPerNameMax-1])
	}
	return b
}

// measure applies an entry and notes what it took.
func (b *busy) measure(entry string, cmd locktable.Command, code locktable.Code) locktable.Reply {
	b.t.Helper()
	reply := b.apply(cmd).Reply
	if reply.Code != code {
		b.t.Fatalf("%s: %s, not %s", entry, reply.Code, code)
	}
	b.all = append(b.all, measured{entry, b.table.Cost()})
	return reply
}

func (b *busy) costs() []measured {
	b.t.Helper()
	free := names("free/", 100, b.names)
	leased := session.ID{7}
	life := session.Life{ID: session.ID{9}}
	life.Index = b.measure("open", &locktable.Open{ID: life.ID, TTL: time.Minute}, locktable.OK).Index
	ask := func(mode locktable.Mode, wait time.Duration, names ...string) *locktable.Acquire {
		q := b.request(life)
		return &locktable.Acquire{Request: q, Names: names, Mode: mode, Wait: wait, Owner: q.Seq}
	}
	held := b.measure("acquire", ask(locktable.Exclusive, 0, free...), locktable.Granted)
	b.measure("set a value", &locktable.SetValue{Request: b.request(life), Name: free[0], Token: held.Token, Value: []byte("x")}, locktable.OK)
	b.measure("release", &locktable.Release{Request: b.request(life), Name: free[0], Token: held.Token}, locktable.OK)
	b.measure("try", ask(locktable.Exclusive, 0, append(free, "hot")...), locktable.Held)

	waiting := ask(locktable.Shared, time.Hour, append(free, "read", "written")...)
	b.measure("wait", waiting, locktable.Queued)
	b.measure("wait again", waiting, locktable.Queued)
	b.measure("cancel", &locktable.Cancel{Request: b.request(life), Target: waiting.Seq, Name: "read"}, locktable.Cancelled)
	b.want(b.apply(ask(locktable.Shared, time.Second, append(free, "read", "written")...)).Reply.Code, locktable.Queued)
	b.clock += 2 * time.Second
	b.measure("the time of a wait is over", &locktable.Tick{Term: 1}, locktable.OK)

	lease := ask(locktable.Exclusive, 0, free...)
	lease.LeaseID, lease.LeaseTTL = leased, time.Minute
	token := b.measure("acquire a lease", lease, locktable.Granted).Token
	b.measure("renew a lease", &locktable.RenewLease{Name: free[0], ID: leased, Token: token, TTL: time.Hour}, locktable.OK)
	take := &locktable.TakeLease{Name: free[0], ID: leased, Token: token, NewID: session.ID{8}, TTL: time.Minute}
	token = b.measure("take a lease over", take, locktable.Granted).Token
	b.measure("take it over again", take, locktable.Granted)
	b.measure("release a lease", &locktable.ReleaseLease{Name: free[0], ID: take.NewID, Token: token}, locktable.OK)
	lease = ask(locktable.Exclusive, 0, free...)
	lease.LeaseID, lease.LeaseTTL = leased, time.Second
	b.want(b.apply(lease).Reply.Code, locktable.Granted)
	b.clock += 2 * time.Second
	b.measure("a lease runs out", &locktable.Tick{Term: 1}, locktable.OK)

	b.measure("hand over", &locktable.Release{Request: b.request(b.most), Name: "hot", Token: 1}, locktable.OK)
	b.want(b.apply(ask(locktable.Exclusive, 0, free...)).Reply.Code, locktable.Granted)
	b.measure("expire the holder", &locktable.Expire{Term: 1, Lives: []session.Life{b.hot[0]}}, locktable.OK)
	b.measure("close a session", &locktable.Close{Session: life}, locktable.OK)
	return b.all
}

// TestCostWithPrioritiesDoesNotGrow measures requests that need a deadlock search: they overtake a
// waiter or have a contended parent, and stand behind n waiters of their own priority.
func TestCostWithPrioritiesDoesNotGrow(t *testing.T) {
	for name, c := range map[string]struct{ holder, waiter locktable.Acquire }{
		"writers":                {exclusiveOn("hot"), exclusiveOn("hot")},
		"readers":                {exclusiveOn("hot"), sharedOn("hot")},
		"writers behind readers": {sharedOn("hot"), exclusiveOn("hot")},
		"slots":                  {slotsOn(1, 1, "hot"), slotsOn(1, 1, "hot")},
		"several slots":          {slotsOn(2, 2, "hot"), slotsOn(2, 2, "hot")},
	} {
		costs := func(n int) []locktable.Cost {
			r := newRun(t)
			parent := r.waitFor(exclusiveOn("parent"), locktable.Granted)
			r.waitFor(exclusiveOn("parent"), locktable.Queued)
			r.waitFor(childOf(parent, exclusiveOn("child")), locktable.Granted)
			r.waitFor(c.holder, locktable.Granted)
			for i := 0; c.holder.Mode == locktable.Shared && i < n; i++ {
				r.waitFor(c.holder, locktable.Granted)
			}
			r.waitFor(c.waiter, locktable.Queued)
			urgent := c.waiter
			urgent.Priority = 1
			for range n {
				r.waitFor(urgent, locktable.Queued)
			}
			plain := r.table.Cost()
			r.waitFor(childOf(parent, urgent), locktable.Queued)
			return []locktable.Cost{plain, r.table.Cost()}
		}
		few, many := costs(100), costs(1000)
		for i := range few {
			if few[i].Steps == 0 || grown(few[i], many[i], 1) {
				t.Errorf("%s, request %d: %+v behind 100 waiters, %+v behind 1000", name, i, few[i], many[i])
			}
		}
	}
}
