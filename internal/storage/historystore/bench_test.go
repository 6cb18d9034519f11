package historystore_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// pairLoad applies the two entries of an acquire and a release, at 20,000 pairs per second of
// cluster time.
type pairLoad struct {
	store    *historystore.Store
	position historystore.Position
	names    []string
	events   []locktable.Event
}

func newPairLoad(tb testing.TB, fs historystore.FS, numNames int) *pairLoad {
	tb.Helper()
	l := &pairLoad{position: historystore.Position{Term: 1}}
	l.events = []locktable.Event{{Session: testSession, Mode: locktable.Exclusive, Metadata: make([]byte, 48)}}
	for i := range numNames {
		l.names = append(l.names, fmt.Sprintf("pairs/%010d", i))
	}
	l.store = historystore.Open(historystore.Options{FS: fs, Retention: time.Hour, MaxSize: 256 << 20})
	tb.Cleanup(l.store.Close)
	if _, err := l.store.Query(tb.Context(), all); err != nil { // waits until the store has loaded
		tb.Fatal(err)
	}
	return l
}

func (l *pairLoad) pair() {
	e := &l.events[0]
	e.Token++
	e.Name, e.Session.Index = l.names[e.Token%uint64(len(l.names))], 1+e.Token%64
	l.position.Clock += 50 * time.Microsecond
	e.Since, e.At, e.How = l.position.Clock, l.position.Clock, locktable.Released
	for _, e.Kind = range [...]locktable.EventKind{locktable.HoldStarted, locktable.HoldEnded} {
		l.position.Index++
		l.store.Apply(l.position, l.events, time.Now(), true)
	}
}

// BenchmarkPair measures the cost of an acquire and a release. With -cpu 1, it includes the writer.
func BenchmarkPair(b *testing.B) {
	for _, numNames := range []int{1, 64, 1_000_000} {
		b.Run(fmt.Sprint("names=", numNames), func(b *testing.B) {
			l := newPairLoad(b, historystore.DirFS(b.TempDir()), numNames)
			b.ReportAllocs()
			for b.Loop() {
				l.pair()
			}
			b.ReportMetric(float64(l.store.Stats().Overflowed)/float64(b.N), "dropped/op")
		})
	}
}

// BenchmarkQueryFullStore measures queries on a store of the default size.
func BenchmarkQueryFullStore(b *testing.B) {
	l := newPairLoad(b, historystore.DirFS(b.TempDir()), 1_000_000)
	for l.store.Stats().Bytes < 250<<20 {
		for range 10_000 {
			l.pair()
		}
		runtime.Gosched() // lets the writer keep up
	}
	for name, q := range map[string]historystore.Query{
		"name": {Name: l.names[7]}, "newest": {Prefix: "pairs/", Limit: 1000}, "expired": expired,
		"search": {Search: "no match"},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := l.store.Query(b.Context(), q); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
