package wal_test

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// TestSyncFailureIsPermanent checks that the log never retries a failed sync, even if the retry
// would succeed.
func TestSyncFailureIsPermanent(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Hard: hardState(1, 1), Entries: rafttest.Entries(1, 1, 2, 100)}))
	r.disk.FailSync(1)
	firstErr := r.log.Write([]raft.Write{{Hard: hardState(2, 2)}})
	requireErrorIs(t, "write", firstErr, syscall.EIO)
	syncs := r.disk.Syncs()
	requireErrorIs(t, "second write", r.log.Write([]raft.Write{{Hard: hardState(2, 2)}}), syscall.EIO)
	_, err := r.log.Compact(1)
	requireErrorIs(t, "compact", err, syscall.EIO)
	_, err = r.log.Read(1, 1, 100)
	requireErrorIs(t, "read", err, syscall.EIO)
	if r.disk.Syncs() != syncs {
		t.Error("log synced again after a failed sync")
	}
}

// TestRestartAfterSyncFailure fails each sync of the workload in turn and restarts the process,
// which leaves data in the page cache that is not on disk. A subsequent power cut must not lose any
// data that the restarted process has read.
func TestRestartAfterSyncFailure(t *testing.T) {
	steps := fullWorkload()
	models := expectedStates(steps)
	numFailures := 0
	for n := 1; ; n++ {
		r := &runner{disk: rafttest.NewDisk(uint64(n))}
		r.disk.FailSync(n)
		stepsDone := 0
		err := r.open()
		if err == nil {
			stepsDone, err = r.execute(steps)
		}
		if err == nil {
			break
		}
		numFailures++
		requireErrorIs(t, fmt.Sprintf("sync %d", n), err, syscall.EIO)
		r.disk.Kill()
		stepsDone = r.checkRecovery(t, models, stepsDone) // a node may now report this state to its peers
		r.disk.Crash()
		if got := r.checkRecovery(t, models, stepsDone); got != stepsDone {
			t.Fatalf("sync %d failed: recovered %d steps after the restart but %d after the power cut",
				n, stepsDone, got)
		}
		if _, err := r.execute(steps[stepsDone:]); err != nil {
			t.Fatal(err)
		}
	}
	if numFailures < 40 {
		t.Errorf("injected %d sync failures, want at least 40", numFailures)
	}
}

// TestOpenSyncsRecoveredData checks that Open makes the recovered data durable. A killed process
// may have written that data only to the page cache.
func TestOpenSyncsRecoveredData(t *testing.T) {
	steps := fullWorkload()
	models := expectedStates(steps)
	for n := 1; ; n++ {
		r := &runner{disk: rafttest.NewDisk(uint64(n))}
		r.disk.CutAt(n)
		stepsDone := 0
		err := r.open()
		if err == nil {
			stepsDone, err = r.execute(steps)
		}
		if err == nil {
			break
		}
		r.disk.Resume()
		stepsDone = r.checkRecovery(t, models, stepsDone)
		r.disk.Crash()
		if got := r.checkRecovery(t, models, stepsDone); got != stepsDone {
			t.Fatalf("killed at operation %d: recovered %d steps after the restart but %d after the power cut",
				n, stepsDone, got)
		}
	}
}

// writeUntilFull appends entries to an empty log until the disk is full, and returns the last index
// written.
func writeUntilFull(t *testing.T, r *runner) (last raft.Index) {
	t.Helper()
	before := len(segments(t, r.disk))
	for last = 1; ; last++ {
		if err := r.log.Write([]raft.Write{{Entries: rafttest.Entries(last, 1, 1, 1000)}}); err != nil {
			requireErrorIs(t, "write to full disk", err, raft.ErrDiskFull)
			return last - 1
		}
		if len(segments(t, r.disk)) > before+10 {
			t.Fatal("wrote more than 10 segments without filling the disk")
		}
	}
}

// TestWriteToFullDiskHasNoEffect checks that a batch that does not fit leaves the log unchanged,
// that smaller batches still succeed, and that writing resumes once space is available.
func TestWriteToFullDiskHasNoEffect(t *testing.T) {
	r := mustRun(t, 1)
	r.disk.SetCapacity(r.disk.Used())
	last := writeUntilFull(t, r)
	before := r.disk.Contents(segments(t, r.disk)[0])
	want := model{}.apply(write(raft.Write{Entries: rafttest.Entries(1, 1, int(last), 1000)}))
	for range 3 {
		err := r.log.Write([]raft.Write{
			{Hard: hardState(2, 2)},
			{TruncateFrom: 2, Entries: rafttest.Entries(2, 2, 30, 1000)},
		})
		requireErrorIs(t, "write", err, raft.ErrDiskFull)
		requireErrorIs(t, "reset", r.log.Write([]raft.Write{{Hard: hardState(3, 3)}, {Reset: snapshotMeta(99, 1)}}),
			raft.ErrDiskFull)
	}
	if diff := want.diff(r.log); diff != "" {
		t.Error(diff)
	}
	if string(before) != string(r.disk.Contents(segments(t, r.disk)[0])) {
		t.Error("rejected write modified the segment")
	}
	smallWrite := write(raft.Write{Hard: hardState(4, 4)})
	if _, err := r.execute([]step{smallWrite}); err != nil {
		t.Fatalf("small write to full disk: %v", err)
	}
	want = want.apply(smallWrite)
	r.disk.SetCapacity(0)
	largeWrite := write(raft.Write{TruncateFrom: 2, Entries: rafttest.Entries(2, 5, 30, 1000)})
	if _, err := r.execute([]step{largeWrite, {reopen: true}}); err != nil {
		t.Fatalf("write after freeing space: %v", err)
	}
	if diff := want.apply(largeWrite).diff(r.log); diff != "" {
		t.Error(diff)
	}
}

// TestCompactionFreesSpaceOnFullDisk checks that compaction lets writes resume while the disk
// remains full.
func TestCompactionFreesSpaceOnFullDisk(t *testing.T) {
	r := mustRun(t, 1)
	r.disk.SetCapacity(4 * smallSegmentBytes)
	last := writeUntilFull(t, r)
	if _, err := r.log.Compact(last); err != nil {
		t.Fatal(err)
	}
	if _, err := r.execute([]step{write(raft.Write{Entries: rafttest.Entries(last+1, 1, 5, 1000)})}); err != nil {
		t.Error(err)
	}
}

// TestNextSegmentIsPreallocated checks that Write never has to allocate a segment itself if the
// background task runs in time.
func TestNextSegmentIsPreallocated(t *testing.T) {
	var tasks []func()
	disk := rafttest.NewDisk(1)
	l, err := wal.Create(wal.Options{
		FS: disk, Identity: testIdentity, SegmentBytes: smallSegmentBytes,
		Background: func(task func()) { tasks = append(tasks, task) },
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := raft.Index(1); len(segments(t, disk)) < 4; i++ {
		if len(tasks) > 1 {
			t.Fatalf("got %d pending tasks, want at most 1", len(tasks))
		}
		for _, task := range tasks {
			task()
		}
		tasks = nil
		used := disk.Used()
		if err := l.Write([]raft.Write{{Entries: rafttest.Entries(i, 1, 1, 1000)}}); err != nil {
			t.Fatal(err)
		}
		if disk.Used() != used {
			t.Fatalf("writing entry %d allocated %d bytes of disk space, want 0", i, disk.Used()-used)
		}
	}
	if len(tasks) != 1 {
		t.Fatal("want exactly one pending task after segment rotation")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	ops := disk.Ops()
	tasks[0]()
	if disk.Ops() != ops {
		t.Error("task accessed the disk after Close")
	}
}

// TestSegmentsAreRecycled checks that compacted segment files are reused, so that disk usage stays
// bounded, and that their stale contents are ignored.
func TestSegmentsAreRecycled(t *testing.T) {
	r := mustRun(t, 1)
	var peak int64
	for i := raft.Index(0); i < 2000; i += 5 {
		s := []step{write(raft.Write{Entries: rafttest.Entries(i+1, 1, 5, 300)}), {compactTo: i}}
		if _, err := r.execute(s); err != nil {
			t.Fatal(err)
		}
		peak = max(peak, r.disk.Used())
		if i%50 == 0 {
			r.disk.Kill()
			if err := r.open(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if r.numTornTails > 0 {
		t.Errorf("got %d torn tails caused by stale data, want 0", r.numTornTails)
	}
	if peak > 4*smallSegmentBytes {
		t.Errorf("peak disk usage = %d bytes, want at most %d (four segments)", peak, 4*smallSegmentBytes)
	}
}

// TestReadDuringCompaction checks that a segment is not recycled while a reader is using it.
func TestReadDuringCompaction(t *testing.T) {
	dir := t.TempDir() + "/log"
	storage, err := newOpener(smallSegmentBytes, nil, func() (wal.FS, error) { return wal.DirFS(dir) })()
	if err != nil {
		t.Fatal(err)
	}
	if err := storage.Write([]raft.Write{{Entries: rafttest.Entries(1, 1, 10, 500)}}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Go(func() {
		for lo := raft.Index(1); ; {
			select {
			case <-stop:
				return
			default:
			}
			got, err := storage.Read(lo, lo+3, 4000)
			switch {
			case errors.Is(err, raft.ErrCompacted):
				lo += 5
			case err != nil && lo > 1 && !errors.Is(err, wal.ErrCorrupt):
				lo = 1 // read past the end of the log
			case err != nil:
				t.Errorf("Read(%d): %v", lo, err)
				return
			case got[0].Index() != lo:
				t.Errorf("Read(%d) returned entry %d", lo, got[0].Index())
				return
			}
		}
	})
	for i := raft.Index(10); i < 3000; i += 10 {
		if err := storage.Write([]raft.Write{{Entries: rafttest.Entries(i+1, 1, 10, 500)}}); err != nil {
			t.Fatal(err)
		}
		if _, err := storage.Compact(i); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	wg.Wait()
	if err := storage.Close(); err != nil {
		t.Error(err)
	}
}

// TestInvalidWritesAreRejected checks that an invalid write returns an error without accessing the
// disk.
func TestInvalidWritesAreRejected(t *testing.T) {
	initial := raft.Write{Entries: rafttest.Entries(1, 5, 3, 10)}
	for name, w := range map[string]raft.Write{
		"gap":                     {Entries: rafttest.Entries(5, 5, 1, 10)},
		"overlap":                 {Entries: rafttest.Entries(3, 5, 1, 10)},
		"decreasing term":         {Entries: rafttest.Entries(4, 4, 1, 10)},
		"zero entry":              {Entries: make([]raft.Entry, 1)},
		"truncation past the end": {TruncateFrom: 9},
		"invalid snapshot config": {Reset: raft.SnapshotMeta{
			Position: raft.Position{Index: 9, Term: 9},
			Config:   raft.Config{Voters: make([]raft.Peer, 1)},
		}},
	} {
		r := mustRun(t, 1, write(initial))
		ops := r.disk.Ops()
		if err := r.log.Write([]raft.Write{{Hard: hardState(9, 9)}, w}); err == nil {
			t.Errorf("%s: Write succeeded, want error", name)
		}
		if r.disk.Ops() != ops {
			t.Errorf("%s: rejected write accessed the disk", name)
		}
	}
	r := mustRun(t, 1, write(raft.Write{Reset: snapshotMeta(5, 1)}))
	if err := r.log.Write([]raft.Write{{TruncateFrom: 5}}); err == nil {
		t.Error("truncation at the base succeeded, want error")
	}
}
