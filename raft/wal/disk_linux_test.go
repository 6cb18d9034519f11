package wal_test

import (
	"bufio"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/faultfs"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

const (
	childDirEnv  = "LOCKD_DISK_CHILD"
	childSeedEnv = "LOCKD_DISK_SEED"
)

func openOnDisk(dir string) (*wal.Log, error) {
	fs, err := wal.DirFS(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	o := wal.Options{FS: fs, Identity: testIdentity, SegmentBytes: 256 << 10}
	if _, exists, err := wal.Inspect(fs); err != nil || exists {
		if err != nil {
			return nil, err
		}
		return wal.Open(o)
	}
	return wal.Create(o)
}

// dataBytes returns the data size of entry i. It is deterministic, so that the parent process can
// verify the child's entries.
func dataBytes(i raft.Index) int { return int(i*7919) % 3000 }

// TestMain runs the test binary as the writer child process if childDirEnv is set.
func TestMain(m *testing.M) {
	if dir := os.Getenv(childDirEnv); dir != "" {
		fmt.Println(writeUntilError(dir))
		return
	}
	os.Exit(m.Run())
}

// writeUntilError writes to the log in dir and prints a line for each acknowledged write. After an
// error, it attempts one more write and prints "final" if that fails too, which shows that the
// error is permanent.
func writeUntilError(dir string) error {
	var seed uint64
	if _, err := fmt.Sscan(os.Getenv(childSeedEnv), &seed); err != nil {
		return err
	}
	l, err := openOnDisk(dir)
	if err != nil {
		return err
	}
	state, err := l.Load()
	if err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	base, last, term := state.Base.Position, state.Last, state.Hard.Term+1
	for ; err == nil; term++ {
		w := raft.Write{Hard: hardState(term, raft.NodeID(term))}
		if numTruncated := raft.Index(rng.IntN(4)); rng.IntN(10) == 0 && last > base.Index+numTruncated {
			w.TruncateFrom = last + 1 - numTruncated
			last -= numTruncated
		}
		for range rng.IntN(20) {
			last++
			w.Entries = append(w.Entries, rafttest.Entries(last, term, 1, dataBytes(last))...)
		}
		if rng.IntN(100) == 0 {
			last += 10
			w = raft.Write{Reset: snapshotMeta(last, term), Hard: w.Hard}
			base = w.Reset.Position
		}
		if err = l.Write([]raft.Write{w}); err == nil {
			fmt.Printf("ack %d %d\n", last, term)
		}
		if err == nil && rng.IntN(20) == 0 && last > base.Index+50 {
			base, err = l.Compact(last - 50)
		}
	}
	if retryErr := l.Write([]raft.Write{{Hard: hardState(term+1, 1)}}); retryErr != nil {
		fmt.Println("final")
	}
	return err
}

// ackedWrites records the writes that a child process acknowledged. Each write has a higher term
// than the previous one, so a term identifies a write.
type ackedWrites struct {
	lastIndex         map[raft.Term]raft.Index // last log index after each write
	lastTermBeforeCut raft.Term                // last write acknowledged before the power cut
}

// runWriter starts a child process, calls stop after the given number of acknowledged writes, and
// waits for the child to exit.
//
// Writes acknowledged after that point may or may not be durable. In a real power failure those
// acknowledgments would never be sent, and a sync that is in flight when ext4 shuts down may
// falsely report success.
func runWriter(t *testing.T, dir string, seed uint64, writes int, stop func()) ackedWrites {
	t.Helper()
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), childDirEnv+"="+dir, fmt.Sprintf("%s=%d", childSeedEnv, seed))
	pipe, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	child.Stderr = os.Stderr
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	acked, errorIsPermanent, lastLine := ackedWrites{lastIndex: map[raft.Term]raft.Index{}}, false, ""
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		var last raft.Index
		var term raft.Term
		if n, _ := fmt.Sscanf(lines.Text(), "ack %d %d", &last, &term); n != 2 {
			lastLine = lines.Text()
			errorIsPermanent = errorIsPermanent || lastLine == "final"
			continue
		}
		acked.lastIndex[term] = last
		if len(acked.lastIndex) == writes {
			acked.lastTermBeforeCut = term
			stop()
		}
	}
	if err := child.Wait(); acked.lastTermBeforeCut == 0 || !errorIsPermanent {
		t.Fatalf("child exited after %d of %d writes (permanent error: %v, last output: %q, exit error: %v)",
			len(acked.lastIndex), writes, errorIsPermanent, lastLine, err)
	}
	return acked
}

// TestDiskPowerCuts cuts the power to a real file system ten times while one log is being written.
// No acknowledged entry or hard state may be lost, and a write failure must be permanent.
func TestDiskPowerCuts(t *testing.T) {
	tier.System(t)
	disk := testdisk.Ext4(t, 64)
	total := 0
	for round := range uint64(10) {
		writes := 50 + int(round*37)%200
		acked := runWriter(t, disk.Dir, round, writes, func() { disk.CutPower(t) })
		disk.Restart(t)
		l, err := openOnDisk(disk.Dir)
		if err != nil {
			t.Fatalf("round %d: open: %v", round, err)
		}
		checkAcked(t, l, acked)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		total += writes
	}
	t.Logf("verified at least %d acknowledged writes across 10 power cuts", total)
}

// checkAcked verifies that l contains the acknowledged writes. It may also contain one write that
// was never acknowledged.
func checkAcked(t *testing.T, l *wal.Log, acked ackedWrites) {
	t.Helper()
	state, err := l.Load()
	if err != nil {
		t.Fatal(err)
	}
	term := state.Hard.Term
	newestTerm := slices.Max(slices.Collect(maps.Keys(acked.lastIndex)))
	if term < acked.lastTermBeforeCut || term > newestTerm+1 {
		t.Fatalf("recovered term %d, want %d to %d", term, acked.lastTermBeforeCut, newestTerm+1)
	}
	if last, ok := acked.lastIndex[term]; ok && state.Last != last {
		t.Fatalf("acknowledged last index is %d, but the log ends at %d", last, state.Last)
	}
	for i := state.Base.Index + 1; i <= state.Last; {
		got, err := l.Read(i, state.Last, 1<<20)
		if err != nil {
			t.Fatalf("Read(%d): %v", i, err)
		}
		for _, e := range got {
			want := rafttest.Entries(i, e.Term(), 1, dataBytes(i))[0]
			if string(e.Bytes()) != string(want.Bytes()) {
				t.Fatalf("entry %d differs from the entry that was written", i)
			}
			i++
		}
	}
}

// TestDiskFullFileSystem checks that the log survives a full file system: acknowledged writes are
// intact, rejected writes have no effect, and writing resumes once space is freed.
func TestDiskFullFileSystem(t *testing.T) {
	tier.System(t)
	testdisk.RequireRoot(t)
	for name, mount := range map[string]func(t *testing.T) string{
		"tmpfs": func(t *testing.T) string { return testdisk.Tmpfs(t, "4m").Dir },
		"ext4":  func(t *testing.T) string { return testdisk.Ext4(t, 16, "commit=1").Dir },
	} {
		t.Run(name, func(t *testing.T) {
			dir := mount(t)
			ballast := filepath.Join(dir, "ballast")
			if err := os.WriteFile(ballast, make([]byte, 2<<20), 0o600); err != nil {
				t.Fatal(err)
			}
			l, err := openOnDisk(dir)
			if err != nil {
				t.Fatal(err)
			}
			last := raft.Index(0)
			for err == nil {
				var w raft.Write
				for i := last + 1; i <= last+20; i++ {
					w.Entries = append(w.Entries, rafttest.Entries(i, 1, 1, dataBytes(i))...)
				}
				if err = l.Write([]raft.Write{w}); err == nil {
					last += 20
				}
			}
			requireErrorIs(t, "write", err, raft.ErrDiskFull)
			requireErrorIs(t, "second write",
				l.Write([]raft.Write{{Entries: rafttest.Entries(last+1, 1, 300, 3000)}}), raft.ErrDiskFull)
			checkAcked(t, l, ackedWrites{lastIndex: map[raft.Term]raft.Index{0: last}})
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
			if err := l.Write([]raft.Write{{Entries: rafttest.Entries(last+1, 1, 1, dataBytes(last+1))}}); err != nil {
				t.Fatalf("Write after freeing space: %v", err)
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			if l, err = openOnDisk(dir); err != nil {
				t.Fatal(err)
			}
			checkAcked(t, l, ackedWrites{lastIndex: map[raft.Term]raft.Index{0: last + 1}})
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestDiskWithoutDescriptors makes file creation fail with EMFILE in a real directory. The log must
// reject writes that need a new segment, keep acknowledged writes, and resume afterward.
func TestDiskWithoutDescriptors(t *testing.T) {
	tier.System(t)
	f := faultfs.Mount(t, t.TempDir())
	l, err := openOnDisk(f.Dir)
	if err != nil {
		t.Fatal(err)
	}
	f.Inject(faultfs.Fault{Call: faultfs.Create, Error: syscall.EMFILE})
	last := raft.Index(0)
	for err == nil {
		last++
		err = l.Write([]raft.Write{{Entries: rafttest.Entries(last, 1, 1, dataBytes(last))}})
	}
	requireErrorIs(t, "write", err, raft.ErrResourceExhausted)
	f.Heal()
	for i := range raft.Index(300) {
		if err := l.Write([]raft.Write{{Entries: rafttest.Entries(last+i, 1, 1, dataBytes(last+i))}}); err != nil {
			t.Fatalf("Write after file descriptors became available: %v", err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err = openOnDisk(f.Dir); err != nil {
		t.Fatal(err)
	}
	checkAcked(t, l, ackedWrites{lastIndex: map[raft.Term]raft.Index{0: last + 299}})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}
