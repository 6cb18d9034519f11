package locktable_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// TestSizeMatchesHeap fills a Table with each kind of record and compares Size with the growth of
// the heap.
func TestSizeMatchesHeap(t *testing.T) {
	tier.Full(t)
	name := func(i int) string { return fmt.Sprintf("name/%011d", i) }
	fillLocks := func(mode locktable.Mode, names int) func(*fixture, int) {
		return func(fx *fixture, n int) {
			ref := fx.open()
			for i := range n / names {
				all := make([]string, names)
				for k := range all {
					all[k] = name(i*names + k)
				}
				fx.acquire(ref, mode, 0, all...)
			}
		}
	}
	fillLeases := func(value int) func(*fixture, int) {
		return func(fx *fixture, n int) {
			ref := fx.open()
			for i := range n {
				fx.apply(&locktable.Acquire{
					Request:  fx.request(ref),
					Names:    []string{name(i)},
					Mode:     locktable.Exclusive,
					LeaseID:  session.ID{1},
					LeaseTTL: time.Hour,
					Value:    make([]byte, value),
				})
			}
		}
	}
	fillKeys := func(ttl time.Duration, value int) func(*fixture, int) {
		return func(fx *fixture, n int) {
			ref := fx.open()
			for i := range n {
				u := locktable.KeyUpdate{Name: name(i), Action: locktable.KeyPut, TTL: ttl, Value: make([]byte, value)}
				cmd := &locktable.UpdateKeys{Request: fx.request(ref), Keys: []locktable.KeyUpdate{u}}
				cmd.Metadata = make([]byte, 60)
				fx.expect(fx.apply(cmd).Reply.Code, locktable.OK)
			}
		}
	}
	fillWaiters := func(sessions, names int) func(*fixture, int) {
		return func(fx *fixture, n int) {
			all := make([]string, names)
			for i := range all {
				all[i] = name(i)
			}
			fx.acquire(fx.open(), locktable.Exclusive, 0, all...)
			var ref session.Ref
			for i := range n {
				if i%(n/sessions) == 0 {
					ref = fx.open()
				}
				fx.acquire(ref, locktable.Exclusive, time.Hour, all...)
			}
		}
	}
	fillWith := func(newAcquire func(i int, parent uint64) *locktable.Acquire) func(*fixture, int) {
		return func(fx *fixture, n int) {
			ref := fx.open()
			for i := range n {
				parent := uint64(0)
				if i%2 > 0 {
					parent = fx.table.Counter()
				}
				a := newAcquire(i, parent)
				if a.Request = fx.request(ref); a.Wait > 0 && i%50 == 0 {
					ref = fx.open()
				}
				fx.apply(a)
			}
		}
	}
	for _, test := range []struct {
		desc string
		n    int
		fill func(fx *fixture, n int)
	}{
		{"locks, half of them with a parent", 20_000, fillWith(func(i int, parent uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Exclusive, Parent: parent}
		})},
		{"semaphores with one slot", 20_000, fillWith(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Slot, Limit: 1}
		})},
		{"semaphores with 1,000 held slots", 2000, fillWith(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{Names: []string{name(i)}, Mode: locktable.Slot, Limit: 1000, Count: 1000}
		})},
		{"resized semaphores and broken holds", 10_000, func(fx *fixture, n int) {
			fillLocks(locktable.Exclusive, 1)(fx, n/2)
			for i := range n / 2 {
				token := fx.table.Counter() - uint64(n/2-i-1)
				fx.apply(&locktable.Break{Name: name(i), Token: token, By: "operator", Reason: name(i)})
				fx.apply(&locktable.SetSlots{Name: "s" + name(i), Limit: 5})
			}
		}},
		{"free items", 20_000, func(fx *fixture, n int) {
			fx.apply(&locktable.SetPool{Name: "pool", Config: locktable.PoolConfig{Count: uint32(n)}})
		}},
		{"held items", 20_000, func(fx *fixture, n int) {
			fx.apply(&locktable.SetPool{Name: "pool", Config: locktable.PoolConfig{Count: uint32(n)}})
			fillWith(func(int, uint64) *locktable.Acquire {
				return &locktable.Acquire{
					Options: &locktable.Options{Any: true}, Names: []string{"pool"}, Mode: locktable.Exclusive,
				}
			})(fx, n)
		}},
		{"sessions", 20_000, func(fx *fixture, n int) {
			for range n {
				fx.open()
			}
		}},
		{"locks", 20_000, fillLocks(locktable.Exclusive, 1)},
		{"shared locks", 20_000, fillLocks(locktable.Shared, 1)},
		{"locks in holds of 8 names", 20_000, fillLocks(locktable.Exclusive, 8)},
		{"leases", 20_000, fillLeases(0)},
		{"shared leases of one lock", 20_000, fillWith(func(i int, _ uint64) *locktable.Acquire {
			return &locktable.Acquire{
				Names: []string{"a"}, Mode: locktable.Shared, LeaseID: idFromName(fmt.Sprint(i)), LeaseTTL: time.Hour,
			}
		})},
		{"leases with values of 1 KB", 10_000, fillLeases(1000)},
		{"leases with values of 33 KB", 500, fillLeases(33_000)},
		{"keys", 10_000, fillKeys(time.Hour, 24)},
		{"keys with values of 2 KB and no deadline", 2000, fillKeys(locktable.Forever, 2000)},
		{"waiters in separate sessions", 20_000, fillWaiters(20_000, 1)},
		{"waiters in 500 sessions", 20_000, fillWaiters(500, 1)},
		{"waiters for 32 names", 1000, fillWaiters(1000, 32)},
		{"tombstones", 20_000, func(fx *fixture, n int) {
			fillLocks(locktable.Exclusive, 50)(fx, n)
			for params := range fx.table.LiveSessions() {
				fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{params.Life}})
			}
			fx.table.Cut()
			fx.tickAll()
		}},
	} {
		fx := newFixture(t)
		before := heapAlloc()
		test.fill(fx, test.n)
		fx.table.Cut()
		fx.seqs = nil
		size, growth := fx.table.Size(), heapAlloc()-before
		t.Logf("%d %s: %d bytes each on the heap, %d according to Size", test.n, test.desc, growth/test.n, size/test.n)
		if size < growth*7/10 || size > growth*13/10 {
			t.Errorf("%s: Size() = %d, want within 30%% of the heap growth of %d", test.desc, size, growth)
		}
		runtime.KeepAlive(fx)
	}
}

func heapAlloc() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// TestUsage checks that an incremental scan finds the top consumers, and that the usage of all
// prefixes adds up to the size of the locks.
func TestUsage(t *testing.T) {
	fx := newFixture(t)
	smallHolder, largeHolder, waiter := fx.open(), fx.open(), fx.open()
	emptySize := fx.table.Size()
	for i := range 300 {
		fx.acquire(largeHolder, locktable.Exclusive, 0, fmt.Sprint("jobs/", i))
		fx.apply(&locktable.Acquire{
			Request:  fx.request(largeHolder),
			Names:    []string{fmt.Sprint("lease", i)},
			Mode:     locktable.Exclusive,
			LeaseID:  session.ID{1},
			LeaseTTL: time.Hour,
			Metadata: []byte("host"),
		})
	}
	fx.acquire(smallHolder, locktable.Exclusive, 0, "a:1", "jobs/x")
	for range 50 {
		fx.acquire(waiter, locktable.Exclusive, time.Hour, "a:1")
	}
	u := locktable.NewUsage(func(m []byte) string { return string(m) })
	steps := 1
	for u.Read(fx.table, 100) {
		steps++
	}
	prefixes, bytes := u.Prefixes(10)
	if !slices.Equal(prefixes, []string{"lease", "jobs/", "a:"}) || steps < 6 {
		t.Errorf("got top prefixes %v in %d steps, want [lease jobs/ a:] in at least 6", prefixes, steps)
	}
	sum := 0
	for _, n := range bytes {
		sum += n
	}
	// The sum may be slightly lower, because the sessions have grown too.
	if size := fx.table.Size() - emptySize; sum > size || sum < size*9/10 {
		t.Errorf("total usage of all prefixes = %d, want about %d", sum, size)
	}
	if hosts, _ := u.Hosts(2); !slices.Equal(hosts, []string{"host"}) {
		t.Errorf("got top hosts %v, want [host]", hosts)
	}
	if sessions, _ := u.Sessions(2); !slices.Equal(sessions, []session.Ref{largeHolder, waiter}) {
		t.Errorf("got top sessions %v, want the large holder and then the waiter", sessions)
	}
}

// TestUsageResumesAndSamples checks that a scan can resume in the middle of a long queue, and that
// it finds the top consumers when it only samples the records.
func TestUsageResumesAndSamples(t *testing.T) {
	fx := newFixture(t)
	fx.acquire(fx.open(), locktable.Exclusive, 0, "queue:1")
	for range 500 {
		fx.acquire(fx.open(), locktable.Exclusive, time.Hour, "queue:1")
	}
	u, steps := locktable.NewUsage(func(m []byte) string { return string(m) }), 1
	for u.Read(fx.table, 20) {
		steps++
	}
	_, bytes := u.Prefixes(1)
	fullScan := locktable.NewUsage(func(m []byte) string { return string(m) })
	fullScan.Read(fx.table, 1<<20)
	if _, want := fullScan.Prefixes(1); steps != 51 || !slices.Equal(bytes, want) {
		t.Errorf("got usage %v in %d steps, want %v in 51", bytes, steps, want)
	}

	const numSessions = 20_000
	bigSession := fx.open()
	for i := range numSessions {
		fx.acquire(fx.open(), locktable.Exclusive, 0, fmt.Sprintf("%c%d/x", 'a'+i%26, i))
		if i%10 == 0 {
			fx.acquire(bigSession, locktable.Exclusive, 0, fmt.Sprint("often/", i))
		}
	}
	u = locktable.NewUsage(func(m []byte) string { return string(m) })
	for u.Read(fx.table, 1000) {
		continue
	}
	prefixes, bytes := u.Prefixes(1 << 20)
	sessions, _ := u.Sessions(1 << 20)
	if len(prefixes) > 1<<15 || len(sessions) > 1<<15 || prefixes[0] != "often/" || sessions[0] != bigSession {
		t.Errorf("got %d prefixes (top: %v) and %d sessions (top: %v), want a sample led by the top consumer",
			len(prefixes), prefixes[:2], len(sessions), sessions[:2])
	}
	if want := fx.table.Size() / 50; bytes[0] < want || bytes[0] > 2*want {
		t.Errorf("prefix %s uses %d of %d bytes, want 2%% to 4%%", prefixes[0], bytes[0], fx.table.Size())
	}
}
