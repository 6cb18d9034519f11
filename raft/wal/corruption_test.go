package wal_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

const recordHeaderBytes = 24

// segments returns the names of the segment files, oldest first.
func segments(t *testing.T, disk *rafttest.Disk) []string {
	t.Helper()
	names, err := disk.List()
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(names, func(s string) bool { return !strings.HasSuffix(s, ".wal") })
}

// overwrite writes directly to a file, bypassing the log.
func overwrite(t *testing.T, disk *rafttest.Disk, name string, p []byte, off int) {
	t.Helper()
	f, err := disk.Open(name, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(p, int64(off)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// flipBit flips one bit of the byte at off.
func flipBit(t *testing.T, disk *rafttest.Disk, name string, off int) {
	t.Helper()
	if err := disk.FlipBit(name, int64(off)*8+int64(off%8)); err != nil {
		t.Fatal(err)
	}
}

// dataLen returns the length of b without trailing zeros.
func dataLen(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// cloneDisk returns a new disk with copies of all files.
func cloneDisk(t *testing.T, disk *rafttest.Disk) *rafttest.Disk {
	t.Helper()
	dst := rafttest.NewDisk(1)
	names, err := disk.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if _, err := dst.Open(name, true); err != nil {
			t.Fatal(err)
		}
		overwrite(t, dst, name, disk.Contents(name), 0)
	}
	if err := dst.SyncDir(); err != nil {
		t.Fatal(err)
	}
	return dst
}

// twoSegmentLog creates and closes a log with two segments. It also returns the expected contents
// and the offset of the last batch in the second segment.
func twoSegmentLog(t *testing.T) (r *runner, want model, lastBatchOffset int) {
	t.Helper()
	var steps []step
	for i := range raft.Index(9) {
		steps = append(steps, write(raft.Write{
			Hard:    hardState(raft.Term(i+1), 3),
			Entries: rafttest.Entries(1+i*3, raft.Term(i+1), 3, 600),
		}))
	}
	r = mustRun(t, 1, steps[:8]...)
	names := segments(t, r.disk)
	if len(names) != 2 {
		t.Fatalf("got %d segments, want 2", len(names))
	}
	lastBatchOffset = dataLen(r.disk.Contents(names[1]))
	lastBatchOffset += (8 - lastBatchOffset%8) % 8
	if _, err := r.execute(steps[8:]); err != nil {
		t.Fatal(err)
	}
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	return r, expectedStates(steps)[9], lastBatchOffset
}

// TestBitFlipDisablesLog flips bits throughout the log. A flip before the last batch must disable
// the log permanently, even if the bit is restored later. A flip in the last batch must be treated
// as a torn tail, which is an incomplete final write. No other data may be lost.
func TestBitFlipDisablesLog(t *testing.T) {
	skipIfShort(t)
	r, want, lastBatchOffset := twoSegmentLog(t)
	wantIfTorn := want.apply(step{})
	wantIfTorn.entries, wantIfTorn.hard = wantIfTorn.entries[:24], hardState(8, 3)
	names := segments(t, r.disk)
	numCorrupt, numTorn, numHarmless := 0, 0, 0
	for i, name := range names {
		end := dataLen(r.disk.Contents(name))
		for off := 0; off < end+64; off += 7 {
			disk := cloneDisk(t, r.disk)
			flipBit(t, disk, name, off)
			flipped := &runner{disk: disk, created: true}
			err := flipped.open()
			var corrupt *wal.CorruptError
			switch inLastBatch := i == 1 && off >= lastBatchOffset; {
			case errors.As(err, &corrupt):
				if inLastBatch || corrupt.File != name {
					t.Fatalf("flip in %s at byte %d: unexpected corruption error: %v", name, off, err)
				}
				numCorrupt++
				flipBit(t, disk, name, off)
				requireErrorIs(t, "open after restoring the bit", flipped.open(), wal.ErrCorrupt)
				_, exists, err := wal.Inspect(disk)
				requireErrorIs(t, "inspect", err, wal.ErrCorrupt)
				_, err = wal.Create(flipped.options())
				requireErrorIs(t, "create", err, wal.ErrExists)
				if !exists {
					t.Fatal("Inspect reported exists = false for a corrupt log, want true")
				}
			case err != nil:
				t.Fatalf("flip in %s at byte %d: open: %v", name, off, err)
			case want.diff(flipped.log) == "":
				numHarmless++ // padding, seal record or unused space
			case inLastBatch && wantIfTorn.diff(flipped.log) == "":
				numTorn++
			default:
				t.Fatalf("flip in %s at byte %d: %s", name, off, want.diff(flipped.log))
			}
		}
	}
	t.Logf("%d corrupt logs, %d torn tails, %d harmless flips", numCorrupt, numTorn, numHarmless)
	if numCorrupt < 2000 || numTorn < 200 || numHarmless > numCorrupt/20 {
		t.Error(
			"want at least 2000 corrupt logs, at least 200 torn tails and at most 1 harmless flip per 20 corrupt logs",
		)
	}
}

// TestCorruptErrorReportsFileCauseAndRemedy checks that every failed Open reports the corrupt file
// and the cause, and that the second Open also reports the remedy.
func TestCorruptErrorReportsFileCauseAndRemedy(t *testing.T) {
	r, _, _ := twoSegmentLog(t)
	name := segments(t, r.disk)[0]
	flipBit(t, r.disk, name, 5000)
	firstErr := r.open()
	secondErr := r.open()
	for _, err := range []error{firstErr, secondErr} {
		requireErrorIs(t, "open", err, wal.ErrCorrupt)
	}
	for _, want := range []string{name, "checksum"} {
		if !strings.Contains(firstErr.Error(), want) || !strings.Contains(secondErr.Error(), want) {
			t.Errorf("got errors %q and %q, want both to contain %q", firstErr, secondErr, want)
		}
	}
	if want := "joins as a new node"; !strings.Contains(secondErr.Error(), want) {
		t.Errorf("got error %q, want it to contain %q", secondErr, want)
	}
}

// TestTornTailIsRemoved checks that an invalid record in the last batch is treated as a torn tail,
// even if later records of that batch are valid.
func TestTornTailIsRemoved(t *testing.T) {
	r, want, lastBatchOffset := twoSegmentLog(t)
	wantIfTorn := want.apply(step{})
	wantIfTorn.entries, wantIfTorn.hard = wantIfTorn.entries[:24], hardState(8, 3)
	name := segments(t, r.disk)[1]
	overwrite(t, r.disk, name, make([]byte, recordHeaderBytes+24), lastBatchOffset) // erase the first record
	if err := r.open(); err != nil {
		t.Fatal(err)
	}
	if diff := wantIfTorn.diff(r.log); diff != "" {
		t.Error(diff)
	}
	if r.numTornTails != 1 {
		t.Errorf("got %d TornTail events, want 1", r.numTornTails)
	}
	if end := dataLen(r.disk.Contents(name)); end > lastBatchOffset {
		t.Errorf("data ends at offset %d, want at most %d", end, lastBatchOffset)
	}
}

// TestTornBatchesDoNotCombine checks that the end of a torn batch cannot complete the start of a
// later torn batch with the same layout.
func TestTornBatchesDoNotCombine(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Hard: hardState(1, 1), Entries: rafttest.Entries(1, 1, 2, 100)}))
	name := segments(t, r.disk)[0]
	start := dataLen(r.disk.Contents(name))
	start += (8 - start%8) % 8
	const firstRecordBytes = recordHeaderBytes + 24
	batch := func(term raft.Term) step {
		return write(raft.Write{Hard: hardState(term, 1), Entries: rafttest.Entries(3, term, 2, 100)})
	}
	// Tear a batch by erasing its first record.
	if _, err := r.execute([]step{batch(2)}); err != nil {
		t.Fatal(err)
	}
	r.disk.Kill()
	overwrite(t, r.disk, name, make([]byte, firstRecordBytes), start)
	if err := r.open(); err != nil {
		t.Fatal(err)
	}
	leftover := r.disk.Contents(name)[start+firstRecordBytes:]
	// Tear a second batch with the same layout, keeping only its first record.
	if _, err := r.execute([]step{batch(3)}); err != nil {
		t.Fatal(err)
	}
	r.disk.Kill()
	overwrite(t, r.disk, name, leftover, start+firstRecordBytes)
	if err := r.open(); err != nil {
		t.Fatal(err)
	}
	want := model{}.apply(write(raft.Write{Hard: hardState(1, 1), Entries: rafttest.Entries(1, 1, 2, 100)}))
	if diff := want.diff(r.log); diff != "" {
		t.Error(diff)
	}
}

// TestFirstBatchOfSegmentIsNeverTorn checks that an invalid first batch is reported as corruption,
// because that batch was synced before the segment got its name.
func TestFirstBatchOfSegmentIsNeverTorn(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Hard: hardState(1, 1)}),
		write(raft.Write{Reset: snapshotMeta(10, 1), Hard: hardState(2, 2)}))
	name := segments(t, r.disk)[0]
	flipBit(t, r.disk, name, dataLen(r.disk.Contents(name))-3)
	r.disk.Kill()
	requireErrorIs(t, "open", r.open(), wal.ErrCorrupt)
}

// TestLostSectorDisablesLog checks that an acknowledged sector that reads as zeros is reported as
// corruption.
func TestLostSectorDisablesLog(t *testing.T) {
	r, _, lastBatchOffset := twoSegmentLog(t)
	overwrite(t, r.disk, segments(t, r.disk)[1], make([]byte, 512), lastBatchOffset-600)
	requireErrorIs(t, "open", r.open(), wal.ErrCorrupt)
}

// TestMissingSegmentDisablesLog removes each segment in turn, which loses votes or entries. The
// oldest segment is exempt, because its removal is indistinguishable from compaction.
func TestMissingSegmentDisablesLog(t *testing.T) {
	var steps []step
	for i := range raft.Index(20) {
		steps = append(steps, write(raft.Write{Entries: rafttest.Entries(1+i*3, 2, 3, 800)}))
	}
	for i := range 4 {
		r := mustRun(t, 1, steps...)
		names := segments(t, r.disk)
		if len(names) != 5 {
			t.Fatalf("got %d segments, want 5", len(names))
		}
		if err := errors.Join(r.log.Close(), r.disk.Remove(names[i+1]), r.disk.SyncDir()); err != nil {
			t.Fatal(err)
		}
		err := r.open()
		requireErrorIs(t, "open without "+names[i+1], err, wal.ErrCorrupt)
	}
}

// TestCorruptionFoundByReadDisablesLog checks that corruption detected by Read fails the open log
// immediately and also prevents reopening it.
func TestCorruptionFoundByReadDisablesLog(t *testing.T) {
	r := mustRun(t, 1, write(raft.Write{Entries: rafttest.Entries(1, 1, 5, 100)}))
	flipBit(t, r.disk, segments(t, r.disk)[0], 4096+recordHeaderBytes+raft.EntryHeaderBytes+10)
	_, err := r.log.Read(1, 5, 1<<20)
	requireErrorIs(t, "read", err, wal.ErrCorrupt)
	requireErrorIs(t, "write", r.log.Write([]raft.Write{{Hard: hardState(2, 2)}}), wal.ErrCorrupt)
	_, err = r.log.Read(5, 5, 1<<20)
	requireErrorIs(t, "read of another entry", err, wal.ErrCorrupt)
	requireErrorIs(t, "open", errors.Join(r.log.Close(), r.open()), wal.ErrCorrupt)
}
