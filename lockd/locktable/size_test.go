package locktable_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// TestSizeIsThatOfTheHeap fills a Table with each kind of record, and compares what it says of itself with the growth of the heap.
func TestSizeIsThatOfTheHeap(t *testing.T) {
	name := func(i int) string { return fmt.Sprintf("name/%011d", i) }
	locks := func(mode locktable.Mode, names int) func(*run, int) {
		return func(r *run, n int) {
			life := r.open()
			for i := range n / names {
				all := make([]string, names)
				for k := range all {
					all[k] = name(i*names + k)
				}
				r.acquire(life, mode, 0, all...)
			}
		}
	}
	leases := func(value int) func(*run, int) {
		return func(r *run, n int) {
			life := r.open()
			for i := range n {
				r.apply(&locktable.Acquire{
					Request: r.request(life), Names: []string{name(i)}, Mode: locktable.Exclusive, LeaseID: session.ID{1}, LeaseTTL: time.Hour,
					Value: make([]byte, value),
				})
			}
		}
	}
	waiters := func(sessions, names int) func(*run, int) {
		return func(r *run, n int) {
			all := make([]string, names)
			for i := range all {
				all[i] = name(i)
			}
			r.acquire(r.open(), locktable.Exclusive, 0, all...)
			var life session.Life
			for i := range n {
				if i%(n/sessions) == 0 {
					life = r.open()
				}
				r.acquire(life, locktable.Exclusive, time.Hour, all...)
			}
		}
	}
	steered := func(ask func(i int, outer uint64) *locktable.Acquire) func(*run, int) {
		return func(r *run, n int) {
			life := r.open()
			for i := range n {
				outer := uint64(0)
				if i%2 > 0 {
					outer = r.table.Counter()
				}
				a := ask(i, outer)
				if a.Request = r.request(life); a.Wait > 0 && i%50 == 0 {
					life = r.open()
				}
				r.apply(a)
			}
		}
	}
	for _, test := range []struct {
		what string
		n    int
		fill func(r *run, n int)
	}{
		{"locks, every second one under the one before", 20_000, steered(func(i int, outer uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Exclusive, Parent: outer}
		})},
		{"locks of one slot", 20_000, steered(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Slot, Limit: 1}
		})},
		{"locks of a thousand slots, all held", 2000, steered(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Slot, Limit: 1000, Count: 1000}
		})},
		{"locks with a number of slots, and broken holds", 10_000, func(r *run, n int) {
			locks(locktable.Exclusive, 1)(r, n/2)
			for i := range n / 2 {
				r.apply(&locktable.Break{Name: name(i), Token: r.table.Counter() - uint64(n/2-i-1), By: "somebody", Reason: name(i)})
				r.apply(&locktable.SetSlots{Name: "s" + name(i), Limit: 5})
			}
		}},
		{"sessions", 20_000, func(r *run, n int) {
			for range n {
				r.open()
			}
		}},
		{"locks", 20_000, locks(locktable.Exclusive, 1)},
		{"locks held by readers", 20_000, locks(locktable.Shared, 1)},
		{"locks held eight at once", 20_000, locks(locktable.Exclusive, 8)},
		{"leases", 20_000, leases(0)},
		{"shared leases of one lock", 20_000, steered(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{
				Names: []string{"a"}, Mode: locktable.Shared, LeaseID: id(fmt.Sprint(i)), LeaseTTL: time.Hour,
			}
		})},
		{"leases with values of 1 KB", 10_000, leases(1000)},
		{"leases with values of 33 KB", 500, leases(33_000)},
		{"waiters of a session each", 20_000, waiters(20_000, 1)},
		{"waiters of some sessions", 20_000, waiters(500, 1)},
		{"waiters for 32 names", 1000, waiters(1000, 32)},
		{"endings that are remembered", 20_000, func(r *run, n int) {
			locks(locktable.Exclusive, 50)(r, n)
			for terms := range r.table.Lives() {
				r.apply(&locktable.Expire{Term: 1, Lives: []session.Life{terms.Life}})
			}
			r.table.Cut()
			r.tickAll()
		}},
	} {
		r := newRun(t)
		before := heap()
		test.fill(r, test.n)
		r.table.Cut()
		r.seqs = nil
		size, grown := r.table.Size(), heap()-before
		t.Logf("%d %s: %d bytes each in the heap, %d by Size", test.n, test.what, grown/test.n, size/test.n)
		if size < grown*7/10 || size > grown*13/10 {
			t.Errorf("%s: Size is %d, the heap grew by %d", test.what, size, grown)
		}
		runtime.KeepAlive(r)
	}
}

func heap() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// TestUsage: who takes most is found, read in steps, and all that locks have adds up.
func TestUsage(t *testing.T) {
	r := newRun(t)
	few, many, waits := r.open(), r.open(), r.open()
	empty := r.table.Size()
	for i := range 300 {
		r.acquire(many, locktable.Exclusive, 0, fmt.Sprint("jobs/", i))
		r.apply(&locktable.Acquire{
			Request: r.request(many), Names: []string{fmt.Sprint("lease", i)}, Mode: locktable.Exclusive, LeaseID: session.ID{1}, LeaseTTL: time.Hour,
			Metadata: []byte("host"),
		})
	}
	r.acquire(few, locktable.Exclusive, 0, "a:1", "jobs/x")
	for range 50 {
		r.acquire(waits, locktable.Exclusive, time.Hour, "a:1")
	}
	u := locktable.NewUsage(func(m []byte) string { return string(m) })
	steps := 1
	for u.Read(r.table, 100) {
		steps++
	}
	prefixes, bytes := u.Prefixes(10)
	if !slices.Equal(prefixes, []string{"lease", "jobs/", "a:"}) || steps < 6 {
		t.Errorf("%v take most, in %d steps", prefixes, steps)
	}
	sum := 0
	for _, n := range bytes {
		sum += n
	}
	if size := r.table.Size() - empty; sum > size || sum < size*9/10 { // the sessions have grown a little, too
		t.Errorf("all take %d bytes, not %d", sum, size)
	}
	if hosts, _ := u.Hosts(2); !slices.Equal(hosts, []string{"host"}) {
		t.Errorf("%v take most", hosts)
	}
	if sessions, _ := u.Sessions(2); !slices.Equal(sessions, []session.Life{many, waits}) {
		t.Errorf("%v take most", sessions)
	}
}

// TestUsageInSteps reads a lock with a long queue in steps, and far more records than it looks at, of
// which it finds those who take most.
func TestUsageInSteps(t *testing.T) {
	r := newRun(t)
	r.acquire(r.open(), locktable.Exclusive, 0, "queue:1")
	for range 500 {
		r.acquire(r.open(), locktable.Exclusive, time.Hour, "queue:1")
	}
	u, steps := locktable.NewUsage(func(m []byte) string { return string(m) }), 1
	for u.Read(r.table, 20) {
		steps++
	}
	_, bytes := u.Prefixes(1)
	again := locktable.NewUsage(func(m []byte) string { return string(m) })
	again.Read(r.table, 1<<20)
	if _, want := again.Prefixes(1); steps != 51 || !slices.Equal(bytes, want) {
		t.Errorf("%v in %d steps, %v in one", bytes, steps, want)
	}

	const many = 20_000
	big := r.open()
	for i := range many {
		r.acquire(r.open(), locktable.Exclusive, 0, fmt.Sprintf("%c%d/x", 'a'+i%26, i))
		if i%10 == 0 {
			r.acquire(big, locktable.Exclusive, 0, fmt.Sprint("often/", i))
		}
	}
	u = locktable.NewUsage(func(m []byte) string { return string(m) })
	for u.Read(r.table, 1000) {
		continue
	}
	prefixes, bytes := u.Prefixes(1 << 20)
	sessions, _ := u.Sessions(1 << 20)
	if len(prefixes) > 1<<15 || len(sessions) > 1<<15 || prefixes[0] != "often/" || sessions[0] != big {
		t.Errorf("%d prefixes, first %v; %d sessions, first %v", len(prefixes), prefixes[:2], len(sessions), sessions[:2])
	}
	if want := r.table.Size() / 50; bytes[0] < want || bytes[0] > 2*want {
		t.Errorf("%s takes %d bytes of %d", prefixes[0], bytes[0], r.table.Size())
	}
}
