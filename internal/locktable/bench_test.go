package locktable_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// pairBench applies encoded acquire and release commands of one session to a table.
type pairBench struct {
	b     *testing.B
	table *locktable.Table
	index uint64
	ref   session.Ref
	seq   uint64
}

func newPairBench(b *testing.B, numHeld int) *pairBench {
	b.Helper()
	p := &pairBench{b: b, table: locktable.NewTable()}
	p.apply(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion}))
	p.ref = session.Ref{
		ID:    session.ID{1},
		Index: p.apply(locktable.Encode(&locktable.Open{ID: session.ID{1}, TTL: time.Minute})).Index,
	}
	for i := range numHeld {
		p.apply(p.acquire(fmt.Sprintf("held/%011d", i)))
		if p.table.Full() {
			p.table.Cut()
		}
	}
	p.table.Cut()
	return p
}

func (p *pairBench) apply(data []byte) locktable.Reply {
	p.index++
	applied, err := p.table.Apply(p.index, 1, data)
	if err != nil {
		p.b.Fatal(err)
	}
	return applied.Reply
}

func (p *pairBench) request() locktable.Request {
	p.seq++
	return locktable.Request{Session: p.ref, Seq: p.seq, Acked: p.seq - 1}
}

func (p *pairBench) acquire(name string) []byte {
	return locktable.Encode(&locktable.Acquire{
		Request: p.request(), Names: []string{name}, Mode: locktable.Exclusive, Wait: locktable.Forever, Owner: p.seq,
	})
}

// encode returns the entries for the next n acquire-release pairs. Their tokens start at token+1.
func (p *pairBench) encode(n int, token uint64) [][]byte {
	entries := make([][]byte, 0, 2*n)
	for i := range n {
		name := fmt.Sprintf("jobs/%011d", i%1000)
		entries = append(entries, p.acquire(name),
			locktable.Encode(&locktable.Release{Request: p.request(), Name: name, Token: token + uint64(i) + 1}))
	}
	return entries
}

// benchmarkPairs measures Apply for an acquire-release pair. It calls afterEntry after every entry.
func benchmarkPairs(b *testing.B, afterEntry func(*locktable.Table)) {
	p := newPairBench(b, 10_000)
	const chunk = 1 << 14
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += chunk {
		b.StopTimer()
		n := min(chunk, b.N-done)
		entries := p.encode(n, p.table.Counter())
		b.StartTimer()
		for _, data := range entries {
			if code := p.apply(data).Code; code != locktable.Granted && code != locktable.OK {
				b.Fatal(code)
			}
			afterEntry(p.table)
		}
	}
}

// BenchmarkApplyPair measures acquiring and releasing a free lock, including decoding and cutting
// the change set whenever it is full.
func BenchmarkApplyPair(b *testing.B) {
	benchmarkPairs(b, func(t *locktable.Table) {
		if t.Full() {
			t.Cut()
		}
	})
}

// BenchmarkApplyPairHashed is like BenchmarkApplyPair but computes the hash every 1,000 entries.
// The difference between the two is the cost of hashing.
func BenchmarkApplyPairHashed(b *testing.B) {
	n := 0
	benchmarkPairs(b, func(t *locktable.Table) {
		if t.Full() {
			t.Cut()
		}
		if n++; n%1000 == 0 {
			t.Hash()
		}
	})
}

// BenchmarkApplyPairHashedEach computes the hash after every entry, as a simulator does.
func BenchmarkApplyPairHashedEach(b *testing.B) {
	benchmarkPairs(b, func(t *locktable.Table) {
		if t.Full() {
			t.Cut()
		}
		t.Hash()
	})
}

// BenchmarkHandOver measures passing a lock around among 100 waiters. Each iteration releases the
// lock, grants it to the next waiter and queues the previous holder again.
func BenchmarkHandOver(b *testing.B) {
	fx := newFixture(b)
	var sessions []session.Ref
	for range 101 {
		ref := fx.open()
		sessions = append(sessions, ref)
		fx.acquire(ref, locktable.Exclusive, locktable.Forever, "x")
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		ref := sessions[i%len(sessions)]
		req := fx.request(ref)
		req.Seen = []uint64{req.Seq - 1}
		applied := fx.apply(&locktable.Release{Request: req, Name: "x", Token: uint64(i + 1)})
		if applied.Reply.Code != locktable.OK || len(applied.Effects) != 3 {
			b.Fatal(applied.Reply, applied.Effects)
		}
		fx.expect(fx.acquire(ref, locktable.Exclusive, locktable.Forever, "x").Code, locktable.Queued)
		if fx.table.Full() {
			fx.table.Cut()
		}
	}
}

// BenchmarkHeldLockBytes reports the heap usage per lock for a million held locks with 16-byte
// names.
func BenchmarkHeldLockBytes(b *testing.B) {
	const locks = 1_000_000
	for range b.N {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		p := newPairBench(b, locks)
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/locks, "B/lock")
		runtime.KeepAlive(p)
	}
}

// BenchmarkLoad measures rebuilding a Table with a million held locks from its records.
func BenchmarkLoad(b *testing.B) {
	state := newPairBench(b, 1_000_000).table.All()
	b.ResetTimer()
	for range b.N {
		loader, err := locktable.NewLoader(state.Index, state.Term, state.Meta)
		if err != nil {
			b.Fatal(err)
		}
		for _, r := range state.Records {
			if err := loader.Add(r); err != nil {
				b.Fatal(err)
			}
		}
		if _, err := loader.Done(state.Hash, state.Count); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkUsage measures an incremental usage scan of a million locks, as a node performs it. It
// also reports the longest call to Read, which is the longest time that an entry would be delayed.
func BenchmarkUsage(b *testing.B) {
	p := newPairBench(b, 1_000_000)
	var longestRead time.Duration
	for b.Loop() {
		u := locktable.NewUsage(func([]byte) string { return "" })
		for more := true; more; {
			start := time.Now()
			more = u.Read(p.table, 1000)
			longestRead = max(longestRead, time.Since(start))
		}
	}
	b.ReportMetric(float64(longestRead.Microseconds()), "longest-µs")
}
