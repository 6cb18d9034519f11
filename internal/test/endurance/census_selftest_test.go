//go:build unix

package endurance

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/tier"
)

// fixture has a field of every kind that a census traverses.
type fixture struct {
	table   map[string]*fixture
	list    []int
	bytes   []byte
	queue   chan int
	nested  map[int][]string
	shared  *fixture
	any     any
	pointer atomic.Pointer[fixture]
	ctx     context.Context // its child contexts are counted
}

func TestCensusCountsEachContainerOnce(t *testing.T) {
	tier.Full(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 3 {
		_, stop := context.WithCancel(ctx)
		defer stop()
	}
	inner := &fixture{list: []int{1, 2}}
	pointee := &fixture{queue: make(chan int, 5)}
	pointee.queue <- 1
	outer := &fixture{
		table:  map[string]*fixture{"a": inner, "b": inner},
		bytes:  make([]byte, 7),
		nested: map[int][]string{1: {"x", "y"}, 2: {"z"}},
		shared: inner,
		any:    []int{1, 2, 3},
		ctx:    ctx,
	}
	outer.pointer.Store(pointee)
	outer.shared.shared = outer // a cycle
	counts, bytes := takeCensus(outer)
	want := census{
		"endurance.fixture.table":               2,
		"endurance.fixture.list":                2,
		"endurance.fixture.bytes" + bytesSuffix: 7,
		"endurance.fixture.queue":               1,
		"endurance.fixture.nested":              2,
		"endurance.fixture.nested[]":            3,
		"endurance.fixture.any":                 3,
	}
	for name, n := range want {
		if counts[name] != n {
			t.Errorf("%s = %d, want %d; census: %v", name, counts[name], n, counts)
		}
	}
	if n := counts["context.cancelCtx.children"]; n < 3 {
		t.Errorf("got %d child contexts, want at least 3", n)
	}
	if n := bytes["endurance.fixture.bytes"+bytesSuffix]; n != 7 {
		t.Errorf("got %d bytes, want 7", n)
	}
}

func TestParseGoroutineProfile(t *testing.T) {
	tier.Full(t)
	const profile = `goroutine profile: total 6
3 @ 0x1 0x2
#	0x1	runtime.gopark+0x1	/go/proc.go:1
#	0x2	github.com/lockd/lockd/raft.lane.run+0x2d	/lockd/raft/node.go:1
#	0x3	github.com/lockd/lockd/raft.Start.func1+0x2d	/lockd/raft/node.go:2
#	0x4	sync.(*WaitGroup).Go.func1+0x1	/go/wg.go:1

2 @ 0x1
#	0x1	net/http.(*Server).Serve+0x1	/go/http.go:1

1 @ 0x9
`
	counts, err := parseGoroutineProfile(profile)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(census{"goroutine raft.Start.func1": 3, "goroutine outside lockd": 3}, counts); diff != "" {
		t.Error(diff)
	}
	if counts, err := parseGoroutineProfile("goroutine profile: total 2\n1 @ 0x1\n"); err == nil {
		t.Errorf("got %v for an incomplete profile, want an error", counts)
	}
}

func TestSeriesDetectsGrowth(t *testing.T) {
	tier.Full(t)
	for name, c := range map[string]struct {
		series
		want bool
	}{
		"constant":        {series{"x", []float64{5, 5, 5, 5, 5, 5, 5, 5, 5}}, false},
		"steady leak":     {series{"x", []float64{5, 7, 9, 11, 13, 15, 17, 19, 21}}, true},
		"stepwise leak":   {series{"x", []float64{0, 0, 0, 10, 10, 10, 20, 20, 20}}, true},
		"oscillation":     {series{"x", []float64{5, 90, 7, 60, 5, 80, 9, 70, 95}}, false},
		"rise and fall":   {series{"x", []float64{5, 20, 40, 60, 80, 60, 40, 20, 5}}, false},
		"within slack":    {series{"x", []float64{0, 1, 1, 2, 2, 3, 3, 4, 4}}, false},
		"single outlier":  {series{heapSeries, []float64{9e6, 9e6, 9e6, 9e6, 9e6, 9e6, 9e6, 9e6, 90e6}}, false},
		"heap leak":       {series{heapSeries, []float64{4e6, 4.5e6, 5e6, 5.5e6, 6e6, 6.5e6, 7e6, 7.5e6, 8e6}}, true},
		"under 3 percent": {series{"x", []float64{1000, 1001, 1002, 1003, 1004, 1005, 1006, 1007, 1020}}, false},
	} {
		if c.want != c.isGrowing() {
			t.Errorf("%s: isGrowing(%v) = %t, want %t", name, c.series, !c.want, c.want)
		}
	}
}

func TestSeriesSetPadsMissingSamples(t *testing.T) {
	tier.Full(t)
	set := seriesSet{}
	set.add(census{"a": 1})
	set.add(census{"a": 2, "b": 5})
	set.add(census{"b": 6})
	var got []string
	for _, c := range set.since(1) {
		got = append(got, fmt.Sprint(c.name, c.values))
	}
	if want := []string{"a[2 0]", "b[5 6]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
