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
	"github.com/lockd/lockd/lockd/nodetypes"
)

// Check inspects the machine and, unless dir is empty, measures disk latency. It writes 100 small
// records to a temporary file in dir, or in its nearest existing ancestor, and then removes the
// file. Canceling ctx stops the measurement early.
func Check(ctx context.Context, dir string) nodetypes.Host {
	h := nodetypes.Host{Time: time.Now(), Processors: runtime.NumCPU(), Parallel: runtime.GOMAXPROCS(0)}
	readSystemInfo(&h)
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
	if err := errors.Join(freeErr, measureLatency(ctx, &h.Disk)); err != nil {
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

// measureLatency measures how long it takes to write and sync small records in d.Path, and
// stores the results in d.
func measureLatency(ctx context.Context, d *nodetypes.DiskCheck) (err error) {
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
	return min(limit, uint64(debug.SetMemoryLimit(-1)), rlimitMemory())
}
