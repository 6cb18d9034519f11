package wal_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// TestVoteSurvivesReset checks that the vote is preserved when a reset drops the only segment with
// a record of it.
func TestVoteSurvivesReset(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Hard: hardState(9, 3)}), write(raft.Write{Reset: snapshotMeta(100, 8)}),
		step{reopen: true})
	want := model{}.apply(write(raft.Write{Reset: snapshotMeta(100, 8), Hard: hardState(9, 3)}))
	if diff := want.diff(r.log); diff != "" {
		t.Error(diff)
	}
	if names := segments(t, r.disk); len(names) != 1 {
		t.Errorf("got segments %v, want only one", names)
	}
}

// TestVoteSurvivesCompaction checks that the vote is preserved when compaction drops the only
// segment with a record of it.
func TestVoteSurvivesCompaction(t *testing.T) {
	steps := []step{write(raft.Write{Hard: hardState(9, 3)})}
	for i := range raft.Index(20) {
		steps = append(steps, write(raft.Write{Entries: rafttest.Entries(1+i*3, 2, 3, 800)}))
	}
	r := mustRun(t, 1, append(steps, step{compactTo: 60}, step{reopen: true})...)
	if state, err := r.log.Load(); err != nil || state.Hard != hardState(9, 3) || state.Base.Index == 0 {
		t.Errorf("Load = %+v, %v; want the original hard state and a nonzero base", state, err)
	}
}

// TestOpenDoesNotCreateLog checks that Open fails if the log is missing, as it is when its disk is
// not mounted.
func TestOpenDoesNotCreateLog(t *testing.T) {
	r := &runner{disk: rafttest.NewDisk(1)}
	if _, exists, err := wal.Inspect(r.disk); err != nil || exists {
		t.Fatalf("Inspect of empty directory: exists = %v, err = %v; want false, nil", exists, err)
	}
	_, err := wal.Open(r.options())
	requireErrorIs(t, "open", err, wal.ErrNoLog)
	if names, err := r.disk.List(); err != nil || len(names) > 0 {
		t.Errorf("List after failed Open = %v, %v; want no files", names, err)
	}
}

// TestOtherIdentityIsRejected checks that Open requires the cluster, node ID and incarnation with
// which the log was created.
func TestOtherIdentityIsRejected(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Hard: hardState(9, 3)}))
	if id, exists, err := wal.Inspect(r.disk); id != testIdentity || !exists || err != nil {
		t.Errorf("Inspect = %v, %v, %v; want the original identity, true, nil", id, exists, err)
	}
	for _, change := range []func(id *wal.Identity){
		func(id *wal.Identity) { id.Cluster[15]++ },
		func(id *wal.Identity) { id.Peer.Node++ },
		func(id *wal.Identity) { id.Peer.Incarnation++ },
	} {
		o := r.options()
		change(&o.Identity)
		_, err := wal.Open(o)
		requireErrorIs(t, "open", err, wal.ErrIdentity)
	}
	_, err := wal.Create(r.options())
	requireErrorIs(t, "create", err, wal.ErrExists)
	if err := r.open(); err != nil {
		t.Errorf("Open with the original identity: %v", err)
	}
}

// TestDirectoryIsLocked checks that a directory cannot be opened twice, even by the same process.
func TestDirectoryIsLocked(t *testing.T) {
	dir := t.TempDir() + "/log"
	firstDir, err := wal.DirFS(dir)
	if err != nil {
		t.Fatal(err)
	}
	_, err = wal.DirFS(dir)
	requireErrorIs(t, "second", err, wal.ErrInUse)
	l, err := wal.Create(wal.Options{FS: firstDir, Identity: testIdentity})
	if err != nil {
		t.Fatal(err)
	}
	_, err = wal.DirFS(dir)
	requireErrorIs(t, "DirFS while the log is open", err, wal.ErrInUse)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	reopenedDir, err := wal.DirFS(dir)
	if err != nil {
		t.Fatalf("DirFS after Close: %v", err)
	}
	if err := reopenedDir.Close(); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("directory mode = %v, %v; want 0700", info.Mode(), err)
	}
}

func TestClosedLogReturnsErrClosed(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Entries: rafttest.Entries(1, 1, 2, 100)}))
	for range 2 {
		if err := r.log.Close(); err != nil {
			t.Fatal(err)
		}
	}
	requireErrorIs(t, "write", r.log.Write([]raft.Write{{Hard: hardState(1, 1)}}), wal.ErrClosed)
	_, err := r.log.Read(1, 1, 10)
	requireErrorIs(t, "read", err, wal.ErrClosed)
	_, err = r.log.Compact(1)
	requireErrorIs(t, "compact", err, wal.ErrClosed)
	_, err = r.log.Load()
	requireErrorIs(t, "load", err, wal.ErrClosed)
}

// TestOpenUsesBoundedMemory checks that an open log retains at most eight bytes per entry, and that
// Open's temporary allocations are small compared with the log.
func TestOpenUsesBoundedMemory(t *testing.T) {
	tier.System(t)
	const entries, size = 60_000, 1000
	dir := t.TempDir() + "/log"
	open := newOpener(0, nil, func() (wal.FS, error) { return wal.DirFS(dir) })
	l, err := open()
	if err != nil {
		t.Fatal(err)
	}
	for i := raft.Index(0); i < entries; i += 1000 {
		if err := l.Write([]raft.Write{{Entries: rafttest.Entries(i+1, 1, 1000, size)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	var before, after, afterGC runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	if l, err = open(); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	runtime.GC()
	runtime.ReadMemStats(&afterGC)
	if n := after.TotalAlloc - before.TotalAlloc; n > 16<<20 {
		t.Errorf("Open allocated %d bytes for a %d-byte log, want at most 16 MiB", n, entries*size)
	}
	if n := int64(afterGC.HeapAlloc) - int64(before.HeapAlloc); n > 8*entries+(2<<20) {
		t.Errorf("open log of %d entries retains %d bytes, want at most 8 per entry plus 2 MiB", entries, n)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
