package host

import (
	"fmt"
	"math"
	"os"
	"runtime/metrics"
	"sync"
	"syscall"
)

// minUsableMemory is the least memory with which a node starts under a resource limit.
const minUsableMemory = 48 << 20

// A memoryRlimit is a resource limit on mapped memory, whether or not that memory is in use.
type memoryRlimit struct {
	name, setting string
	limit         uint64
	// overhead is the part of the limit that the heap cannot use.
	overhead uint64
	// factor is the number of mapped bytes that each usable byte takes.
	factor uint64
}

// readRlimits returns the limits of the process. It reads them once, because files that the node
// maps later are covered by memoryRlimit.factor.
var readRlimits = sync.OnceValue(measureRlimits)

func measureRlimits() []memoryRlimit {
	// The Go runtime reserves more than a gigabyte at startup. If /proc is missing, that amount is
	// unknown, and counts as zero.
	var total, data, unused uint64
	statm, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(statm), &total, &unused, &unused, &unused, &unused, &data)
	heap := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(heap)
	outsideHeap := func(pages uint64) uint64 {
		size := pages * uint64(os.Getpagesize()) //nolint:gosec // the page size is positive
		return size - min(size, heap[0].Value.Uint64())
	}
	// The runtime keeps freed memory mapped, which can double the heap. The address space also
	// holds the checkpoint's files, which grow with the state, its write buffers, and the unused
	// part of the heap's last 64 MiB arena.
	const buffersAndArena = 128 << 20
	return []memoryRlimit{
		{
			name: "address space", setting: "ulimit -v, or LimitAS= in the systemd unit",
			limit: softLimit(syscall.RLIMIT_AS), overhead: outsideHeap(total) + buffersAndArena, factor: 3,
		},
		{
			name: "data segment", setting: "ulimit -d, or LimitDATA= in the systemd unit",
			limit: softLimit(syscall.RLIMIT_DATA), overhead: outsideHeap(data), factor: 2,
		},
	}
}

// softLimit returns a resource limit, or the maximum value if there is none.
func softLimit(resource int) uint64 {
	var l syscall.Rlimit
	if syscall.Getrlimit(resource, &l) != nil {
		return math.MaxUint64
	}
	return l.Cur
}

// usable returns the memory that the heap can use under the limit.
func (l memoryRlimit) usable() uint64 { return (l.limit - min(l.limit, l.overhead)) / l.factor }

// rlimitMemory returns the usable memory under the process's resource limits.
func rlimitMemory() uint64 {
	limit := uint64(math.MaxInt64)
	for _, l := range readRlimits() {
		limit = min(limit, l.usable())
	}
	return limit
}

// CheckMemoryLimits returns an error if a resource limit leaves too little memory for a node.
func CheckMemoryLimits() error {
	for _, l := range readRlimits() {
		if err := l.check(); err != nil {
			return err
		}
	}
	return nil
}

func (l memoryRlimit) check() error {
	if l.usable() >= minUsableMemory {
		return nil
	}
	return fmt.Errorf("the %s limit of %d MiB is too low, because it also counts memory that is only reserved: "+
		"remove it (%s), and limit the memory with MemoryMax= or a container", l.name, l.limit>>20, l.setting)
}
