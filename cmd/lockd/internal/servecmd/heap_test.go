package servecmd

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
)

func TestHeapIsTrimmedOnceAfterEachBurst(t *testing.T) {
	for _, test := range []struct {
		name      string
		live      uint64   // MiB
		allocated []uint64 // MiB per interval
		want      []int    // intervals at whose end the heap is trimmed
	}{
		{"two bursts", 10, []uint64{20, 20, 0, 0, 0, 40, 1, 1}, []int{2, 6}},
		{"steady load", 10, slices.Repeat([]uint64{2}, 100), nil},
		{"idle", 10, slices.Repeat([]uint64{1}, 100), nil},
		{"small bursts add up", 10, []uint64{20, 0, 0, 20, 0}, []int{4}},
		{"large heap", 100, []uint64{60, 0, 60, 0}, []int{3}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			stats, interval := heapStats{live: test.live << 20}, -1
			read := func() heapStats {
				interval++
				if stats.allocated += test.allocated[interval] << 20; interval == len(test.allocated)-1 {
					cancel()
				}
				return stats
			}
			var got []int
			trimHeapWhenIdle(ctx, read, func() { got = append(got, interval) })
			if !slices.Equal(got, test.want) {
				t.Errorf("%s: trimmed after intervals %v, want %v", test.name, got, test.want)
			}
		})
	}
}

func TestReadHeapStats(t *testing.T) {
	const size = 1 << 20
	before := readHeapStats()
	block := make([]byte, size)
	runtime.GC()
	if after := readHeapStats(); after.allocated < before.allocated+size || after.live < size {
		t.Errorf("got %+v before and %+v after allocating %d bytes", before, after, size)
	}
	runtime.KeepAlive(block)
}
