package wal_test

import (
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

var testIdentity = wal.Identity{Cluster: [16]byte{1, 2, 3}, Peer: raft.PeerID{Node: 7, Incarnation: 0xfeed}}

// runInline runs a background task synchronously, which makes a log on a rafttest.Disk
// deterministic.
func runInline(task func()) { task() }

// newOpener returns a function that opens the log in the FS returned by mount, creating the log if
// necessary.
func newOpener(segmentBytes int64, background func(func()), mount func() (wal.FS, error)) rafttest.OpenStorage {
	return func() (raft.Storage, error) {
		fs, err := mount()
		if err != nil {
			return nil, err
		}
		o := wal.Options{FS: fs, Identity: testIdentity, SegmentBytes: segmentBytes, Background: background}
		switch _, exists, err := wal.Inspect(fs); {
		case err != nil:
			return nil, err
		case exists:
			return wal.Open(o)
		}
		return wal.Create(o)
	}
}

// skipIfShort skips a test that runs on one goroutine, where the race detector can find nothing.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping in short mode: not concurrent, and slow with the race detector")
	}
}

func TestStorageConformanceOnDirectory(t *testing.T) {
	tier.Full(t)
	for _, c := range []struct {
		name  string
		bytes int64
	}{{"SmallSegments", 32 << 10}, {"LargeSegments", 2 << 20}} {
		t.Run(c.name, func(t *testing.T) {
			rafttest.TestStorage(t, func(t *testing.T) rafttest.OpenStorage {
				dir := t.TempDir() + "/log"
				return newOpener(c.bytes, nil, func() (wal.FS, error) { return wal.DirFS(dir) })
			})
		})
	}
}

func TestStorageConformanceOnSimulatedDisk(t *testing.T) {
	rafttest.TestStorage(t, func(*testing.T) rafttest.OpenStorage {
		disk := rafttest.NewDisk(1)
		return newOpener(16<<10, runInline, func() (wal.FS, error) { return disk, nil })
	})
}

// TestWriteDoesNotAllocate checks that Write allocates no memory once its buffers have grown to the
// batch size.
func TestWriteDoesNotAllocate(t *testing.T) {
	storage, err := newOpener(0, nil, func() (wal.FS, error) { return wal.DirFS(t.TempDir() + "/log") })()
	if err != nil {
		t.Fatal(err)
	}
	var batches [][]raft.Write
	for i := range raft.Index(202) {
		batches = append(batches,
			[]raft.Write{{Hard: hardState(raft.Term(i+1), 1), Entries: rafttest.Entries(i*64+1, 1, 64, 32)}})
	}
	write := func() {
		if err := storage.Write(batches[0]); err != nil {
			t.Fatal(err)
		}
		batches = batches[1:]
	}
	write()
	if n := testing.AllocsPerRun(200, write); n > 0 {
		t.Errorf("got %v allocations per batch of 64 entries, want 0", n)
	}
	if err := storage.Close(); err != nil {
		t.Error(err)
	}
}
