package servecmd

import (
	"context"
	"runtime/metrics"
	"time"
)

const (
	heapCheckInterval = time.Second
	// maxIdleAllocation is the number of bytes that an idle node may allocate per
	// heapCheckInterval. It corresponds to a few hundred requests.
	maxIdleAllocation = 1 << 20
	// minBurstAllocation is the number of bytes that a node must allocate under load before
	// trimming its heap is worthwhile.
	minBurstAllocation = 32 << 20
)

// heapStats describes the Go heap. Both fields are in bytes.
type heapStats struct {
	allocated uint64 // total since the process started
	live      uint64 // reachable at the last garbage collection
}

func readHeapStats() heapStats {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return heapStats{allocated: samples[0].Value.Uint64(), live: samples[1].Value.Uint64()}
}

// trimHeapWhenIdle calls trim whenever the process becomes idle after a burst of load. It runs
// until ctx is done.
//
// Under load, the heap grows to twice its live size. The runtime needs further garbage collections
// to return that memory to the operating system, and an idle process runs one only every two
// minutes.
//
// A burst must allocate at least the live size of the heap, so trimming adds at most one collection
// for each one that the load has caused.
func trimHeapWhenIdle(ctx context.Context, read func() heapStats, trim func()) {
	ticker := time.NewTicker(heapCheckInterval)
	defer ticker.Stop()
	var total, burst uint64
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		stats := read()
		recent := stats.allocated - total
		total = stats.allocated
		switch {
		case recent > maxIdleAllocation:
			burst += recent
		case burst >= max(minBurstAllocation, stats.live):
			trim()
			burst = 0
		}
	}
}
