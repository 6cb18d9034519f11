package checkpoint_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

const (
	benchRecords    = 1_000_000
	benchValueBytes = 76 // keys are 26 bytes
)

// BenchmarkFlush flushes change sets of 4,000 records.
func BenchmarkFlush(b *testing.B) {
	d := openDisk(b, b.TempDir())
	mustLoad(b, d)
	m := newModel()
	value := strings.Repeat("v", benchValueBytes)
	for i := raft.Index(1); b.Loop(); i++ {
		b.StopTimer()
		records := make([]checkpoint.Record, 4000)
		for k := range records {
			records[k] = put(fmt.Sprintf("%026d", (int(i)*4000+k*7)%100_000), value)
		}
		set := m.apply(i, records...)
		b.StartTimer()
		mustFlush(b, d, set)
	}
}

// largeSnapshot returns a snapshot with benchRecords records.
func largeSnapshot(b *testing.B) (raft.SnapshotMeta, []byte) {
	b.Helper()
	s := mustLoad(b, checkpoint.OpenMemory(&checkpoint.Media{}))
	m := newModel()
	value := strings.Repeat("v", benchValueBytes)
	for i := 0; i < benchRecords; i += 10_000 {
		records := make([]checkpoint.Record, 10_000)
		for k := range records {
			records[k] = put(fmt.Sprintf("%026d", i+k), value)
		}
		mustFlush(b, s, m.apply(m.head.Index+1, records...))
	}
	return readSnapshot(b, s)
}

// BenchmarkLargeState measures restoring, loading, streaming and verifying 1,000,000 records.
func BenchmarkLargeState(b *testing.B) {
	meta, stream := largeSnapshot(b)
	dir := b.TempDir()
	d := openDisk(b, dir)
	mustLoad(b, d)
	var staged checkpoint.Staged
	b.Run("restore", func(b *testing.B) {
		b.SetBytes(int64(len(stream)))
		for b.Loop() {
			if staged != nil {
				staged.Discard()
			}
			staged = mustRestore(b, d, meta, stream)
		}
	})
	discard := func(checkpoint.Record) error { return nil }
	b.Run("load", func(b *testing.B) {
		for b.Loop() {
			if err := staged.Load(discard); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(residentMiB(b), "RSS-MiB")
	})
	if err := staged.Commit(); err != nil {
		b.Fatal(err)
	}
	b.Run("snapshot", func(b *testing.B) {
		b.SetBytes(int64(len(stream)))
		for b.Loop() {
			s, err := d.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			if n, err := io.Copy(io.Discard, s); err != nil || n != int64(len(stream)) {
				b.Fatalf("read %d bytes, want %d; error: %v", n, len(stream), err)
			}
			mustClose(b, s)
		}
	})
	b.Run("verify", func(b *testing.B) {
		b.SetBytes(int64(len(stream)))
		for b.Loop() {
			if _, err := checkpoint.Verify(bytes.NewReader(stream)); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// residentMiB returns the resident set size of the process, which includes the snapshot buffer. It
// returns 0 if /proc is unavailable.
func residentMiB(b *testing.B) float64 {
	b.Helper()
	var total, resident float64
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	if _, err := fmt.Sscan(string(statm), &total, &resident); err != nil {
		b.Fatal(err)
	}
	return resident * float64(os.Getpagesize()) / (1 << 20)
}
