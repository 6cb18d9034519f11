package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lockd/lockd/internal/platform/diskspace"
)

// Host describes the machine that a process runs on. Values that the operating system does not
// report are zero.
type Host struct {
	Time time.Time `json:"time"`
	// ClockError is empty if Time is plausible. Otherwise it explains why not. A restore needs a
	// plausible time, because it derives fencing tokens from the clock.
	ClockError string    `json:"clock_error,omitempty"`
	Sync       ClockSync `json:"clock_sync"`

	// Files is the maximum number of open files.
	Files     uint64 `json:"files_max"`
	FilesOpen uint64 `json:"files_open"` // number of files that are open now

	Processors int `json:"processors"` // number of logical CPUs
	Parallel   int `json:"gomaxprocs"` // value of GOMAXPROCS
	// Quota is the CPU limit of the cgroup, in CPUs. Zero means unlimited.
	Quota float64 `json:"cpu_quota"`
	// Throttled is the number of times that the cgroup was throttled.
	Throttled uint64 `json:"throttled"`

	Disk DiskCheck `json:"disk"`
}

// ClockSync is the kernel's view of clock synchronization, for example by NTP.
type ClockSync struct {
	Known  bool  `json:"known"` // whether the kernel reported the other fields
	Synced bool  `json:"synced"`
	Error  int64 `json:"max_error_ms"` // maximum clock error in milliseconds
}

// DiskCheck is the result of a disk latency test.
type DiskCheck struct {
	// Path is the directory that was tested. It is empty if the test was skipped.
	Path string `json:"path"`
	// Kind names the file system if it is known to be unsuitable for the log, such as "tmpfs" or
	// "nfs". Otherwise it is empty.
	Kind string `json:"kind"`
	Free uint64 `json:"free_bytes"` // free space in bytes
	// Mark is the node's --min-free setting, in bytes. With less free space, the node rejects
	// requests that add state.
	Mark uint64 `json:"mark_bytes"`
	// Records is the number of records that were written and synced individually.
	Records int `json:"records"`
	// P50, P99 and Max are the latencies of writing and syncing one record.
	P50   time.Duration `json:"p50_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
	Error string        `json:"error,omitempty"`
}

// Check inspects the machine and, unless dir is empty, measures disk latency. It writes 100 small
// records to a temporary file in dir, or in its nearest existing ancestor, and then removes the
// file. Canceling ctx stops the measurement early.
func Check(ctx context.Context, dir string) Host {
	h := Host{Time: time.Now(), Processors: runtime.NumCPU(), Parallel: runtime.GOMAXPROCS(0)}
	h.readSystemInfo()
	if dir == "" {
		return h
	}
	h.Disk.Path = nearestExistingDir(dir)
	var freeErr error
	h.Disk.Free, freeErr = diskspace.Free(h.Disk.Path)
	if errors.Is(freeErr, errors.ErrUnsupported) {
		freeErr = nil
	}
	h.Disk.Kind = unsuitableFileSystem(h.Disk.Path)
	if err := errors.Join(freeErr, h.Disk.measureLatency(ctx)); err != nil {
		h.Disk.Error = err.Error()
	}
	return h
}

// nearestExistingDir returns dir if it exists, and otherwise its nearest existing ancestor.
func nearestExistingDir(dir string) string {
	dir = filepath.Clean(dir)
	for {
		info, err := os.Stat(dir)
		parent := filepath.Dir(dir)
		if (err == nil && info.IsDir()) || parent == dir {
			return dir
		}
		dir = parent
	}
}

// The latency test imitates the log, which overwrites preallocated space with small records.
const (
	probeRecords    = 100
	probeRecordSize = 512
)

// measureLatency measures how long it takes to write and sync small records.
func (d *DiskCheck) measureLatency(ctx context.Context) (err error) {
	f, err := os.CreateTemp(d.Path, ".lockd-doctor-*")
	if err != nil {
		return err
	}
	// Unlink the file immediately if the system allows it, so that an interrupted check leaves
	// nothing behind in an empty data directory.
	_ = os.Remove(f.Name())
	defer func() {
		err = errors.Join(err, f.Close())
		_ = os.Remove(f.Name())
	}()
	if _, err := f.Write(make([]byte, probeRecords*probeRecordSize)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	record := make([]byte, probeRecordSize)
	var latencies []time.Duration
	for i := range probeRecords {
		if ctx.Err() != nil {
			return fmt.Errorf("%w after %d of %d records", context.Cause(ctx), i, probeRecords)
		}
		record[0] = byte(i)
		start := time.Now()
		if _, err := f.WriteAt(record, int64(i*probeRecordSize)); err != nil {
			return err
		}
		if err := syncData(f); err != nil {
			return err
		}
		latencies = append(latencies, time.Since(start))
	}
	slices.Sort(latencies)
	n := len(latencies)
	d.Records = n
	d.P50 = latencies[n/2]
	d.P99 = latencies[n*99/100-1]
	d.Max = latencies[n-1]
	return nil
}

// MemoryLimit returns the memory available to the process, in bytes. It is the minimum of
// GOMEMLIMIT, the resource limits, the cgroup limit and the physical memory.
func MemoryLimit() uint64 {
	limit := uint64(math.MaxInt64)
	for _, provider := range []memlimit.Provider{memlimit.FromCgroup, memlimit.FromSystem} {
		if providerLimit, err := provider(); err == nil && providerLimit > 0 {
			limit = min(limit, providerLimit)
		}
	}
	return min(limit, uint64(debug.SetMemoryLimit(-1)), processLimit())
}
