package wal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// cpuTime returns the user and system CPU time that the process has used.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// meter accumulates the wall-clock and CPU time of one implementation.
type meter struct{ wall, cpu time.Duration }

func (m *meter) run(b *testing.B, n int, f func()) {
	b.Helper()
	start, startCPU := time.Now(), cpuTime(b)
	for range n {
		f()
	}
	m.wall += time.Since(start)
	m.cpu += cpuTime(b) - startCPU
}

// BenchmarkWrite durably appends batches of 128-byte commands. It alternates with a baseline that
// writes the same number of bytes to a zero-filled file using pwrite and fdatasync. The baseline's
// CPU time is mostly spent in the kernel. Its metrics are labeled "floor".
func BenchmarkWrite(b *testing.B) {
	for _, batch := range []int{1, 16, 64, 256} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			dir := b.TempDir()
			fs, err := wal.DirFS(filepath.Join(dir, "log"))
			if err != nil {
				b.Fatal(err)
			}
			l, err := wal.Create(wal.Options{FS: fs, Identity: testIdentity})
			if err != nil {
				b.Fatal(err)
			}
			baseline := newBaselineLog(b, filepath.Join(dir, "floor"))
			const writesPerIteration = 25
			writes := make([][]raft.Write, writesPerIteration)
			size := rafttest.Entries(1, 1, 1, 128)[0].Size()
			payload := make([]byte, batch*size)
			var walMeter, baselineMeter meter
			var mallocs uint64
			last := raft.Index(0)
			b.ResetTimer()
			for range b.N {
				for i := range writes {
					writes[i] = []raft.Write{{Entries: rafttest.Entries(last+1, 1, batch, 128)}}
					last += raft.Index(batch)
				}
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				i := 0
				walMeter.run(b, writesPerIteration, func() {
					if err := l.Write(writes[i]); err != nil {
						b.Fatal(err)
					}
					i++
				})
				runtime.ReadMemStats(&after)
				mallocs += after.Mallocs - before.Mallocs
				baselineMeter.run(b, writesPerIteration, func() { baseline.append(b, payload) })
				if last > 200_000 {
					if _, err := l.Compact(last - 100_000); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.StopTimer()
			n := float64(b.N * writesPerIteration)
			b.ReportMetric(float64(walMeter.wall.Nanoseconds())/1e3/n, "µs/sync")
			b.ReportMetric(float64(baselineMeter.wall.Nanoseconds())/1e3/n, "floor-µs/sync")
			b.ReportMetric(float64(walMeter.wall)/float64(baselineMeter.wall), "x-floor")
			b.ReportMetric(float64(walMeter.cpu.Nanoseconds())/1e3/n/float64(batch), "cpu-µs/entry")
			b.ReportMetric(float64(baselineMeter.cpu.Nanoseconds())/1e3/n/float64(batch), "floor-cpu-µs/entry")
			b.ReportMetric(float64(mallocs)/n, "mallocs/sync")
			b.ReportMetric(0, "ns/op")
			if err := l.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

// baselineLog performs the minimum work required for a durable append.
type baselineLog struct {
	file   *os.File
	offset int64
	size   int64
}

func newBaselineLog(b *testing.B, path string) *baselineLog {
	b.Helper()
	f, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = f.Close() })
	if _, err := f.WriteAt(make([]byte, wal.DefaultSegmentBytes), 0); err != nil {
		b.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		b.Fatal(err)
	}
	return &baselineLog{file: f, size: wal.DefaultSegmentBytes}
}

func (f *baselineLog) append(b *testing.B, p []byte) {
	b.Helper()
	if f.offset+int64(len(p)) > f.size {
		f.offset = 0
	}
	if _, err := f.file.WriteAt(p, f.offset); err != nil {
		b.Fatal(err)
	}
	if err := syscall.Fdatasync(int(f.file.Fd())); err != nil {
		b.Fatal(err)
	}
	f.offset += int64(len(p))
}

// BenchmarkRead reads the log in 256 KiB chunks, as a leader does for a lagging follower.
func BenchmarkRead(b *testing.B) {
	storage, err := newOpener(0, nil, func() (wal.FS, error) { return wal.DirFS(b.TempDir() + "/log") })()
	if err != nil {
		b.Fatal(err)
	}
	const entries = 50_000
	for i := raft.Index(0); i < entries; i += 500 {
		if err := storage.Write([]raft.Write{{Entries: rafttest.Entries(i+1, 1, 500, 128)}}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	entriesRead := 0
	for range b.N {
		for lo := raft.Index(1); lo <= entries; {
			got, err := storage.Read(lo, entries, 256<<10)
			if err != nil {
				b.Fatal(err)
			}
			lo += raft.Index(len(got))
			entriesRead += len(got)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(entriesRead), "ns/entry")
	b.StopTimer()
	if err := storage.Close(); err != nil {
		b.Fatal(err)
	}
}
