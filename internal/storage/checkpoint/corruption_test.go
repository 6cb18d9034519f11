package checkpoint_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// crashedDir returns a directory as a crash would leave it, with the state at index 60. It contains
// every kind of Badger file, including two tables and a nonempty log.
func crashedDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	m := newModel()
	for i := raft.Index(1); i <= 40; {
		d := openDisk(t, dir)
		mustLoad(t, d)
		for range 20 {
			mustFlush(t, d, m.step(i))
			i++
		}
		mustClose(t, d)
	}
	d := openDisk(t, dir)
	mustLoad(t, d)
	for i := raft.Index(41); i <= 60; i++ {
		mustFlush(t, d, m.step(i))
	}
	crashDir := t.TempDir()
	if err := os.CopyFS(crashDir, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	return crashDir
}

// TestBitFlipsAreDetected flips bits in each kind of Badger file. Load must either report
// corruption or return a state that was once flushed. An older state is acceptable, because Badger
// truncates its log at a corrupt record and the Raft log contains the remaining entries.
func TestBitFlipsAreDetected(t *testing.T) {
	tier.System(t)
	t.Parallel()
	crashDir := crashedDir(t)
	rng := rand.New(rand.NewPCG(15, 15))
	detected, undetected := map[string]int{}, map[string]int{}
	for _, pattern := range []string{"*.sst", "*.mem", "MANIFEST", "KEYREGISTRY"} {
		files, err := filepath.Glob(filepath.Join(currentDir(t, crashDir), pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("no files match %s: %v", pattern, err)
		}
		for range 6 {
			path := files[rng.IntN(len(files))]
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			usedBytes := len(strings.TrimRight(string(b), "\x00"))
			b[rng.IntN(usedBytes)] ^= byte(1 << rng.IntN(8))
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(crashDir)); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(currentDir(t, dir), filepath.Base(path)), b, 0o600); err != nil {
				t.Fatal(err)
			}
			if loadsAsCorrupt(t, dir) {
				detected[pattern]++
			} else {
				undetected[pattern]++
			}
		}
	}
	if detected["*.sst"] != 6 || detected["MANIFEST"] == 0 {
		t.Errorf("detected %v, undetected %v; want all table flips and at least one manifest flip detected",
			detected, undetected)
	}
}

// TestInvalidTableFootersAreDetected truncates a Badger table at many lengths and flips each bit of
// its footer. Badger does not validate footers, so these files could otherwise crash the process.
func TestInvalidTableFootersAreDetected(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	crashDir := crashedDir(t)
	files, err := filepath.Glob(filepath.Join(currentDir(t, crashDir), "*.sst"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no table files: %v", err)
	}
	intactTable, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	var variants [][]byte
	for n := 1; n < len(intactTable); n += 1 + n/16 {
		variants = append(variants, intactTable[:len(intactTable)-n], intactTable[:n])
	}
	const footerBytes = 24 // the checksum and both lengths
	for bit := range 8 * footerBytes {
		b := slices.Clone(intactTable)
		b[len(b)-1-bit/8] ^= 1 << (bit % 8)
		variants = append(variants, b)
	}
	variants = append(variants, nil, make([]byte, len(intactTable)), bytes.Repeat([]byte{0xff}, len(intactTable)))
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(crashDir)); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(currentDir(t, dir), filepath.Base(files[0]))
	for i, b := range variants {
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
		err := checkpoint.CheckTable(name)
		if err == nil && i >= len(variants)-3 {
			t.Errorf("CheckTable accepted %d bytes of garbage", len(b))
		}
		if err == nil && i%8 == 0 { // Badger must detect the corruption without crashing
			copyDir := t.TempDir()
			if err := os.CopyFS(copyDir, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			if !loadsAsCorrupt(t, copyDir) {
				t.Errorf("corruption in variant %d was not detected", i)
			}
		}
	}
	if err := os.WriteFile(name, intactTable, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := checkpoint.CheckTable(name); err != nil || loadsAsCorrupt(t, dir) {
		t.Errorf("intact table was reported as corrupt (CheckTable error: %v)", err)
	}
}

// loadsAsCorrupt opens the store in dir and reports whether Load detects corruption. If it does
// not, the state must match the model at its index.
func loadsAsCorrupt(t *testing.T, dir string) bool {
	t.Helper()
	d := openDisk(t, dir)
	defer mustClose(t, d)
	head := d.Head()
	records, err := load(d)
	if errors.Is(err, checkpoint.ErrCorrupt) {
		return true
	}
	if err != nil || head.Index > 60 {
		t.Fatalf("Load: got index %d and error %v, want an index of at most 60", head.Index, err)
	}
	if diff := cmp.Diff(modelAt(head.Index).records, records); diff != "" {
		t.Fatalf("state at index %d does not match the model (-want +got):\n%s", head.Index, diff)
	}
	return false
}

// TestInconsistentDirectoryIsCorrupt checks that Load reports corruption for directory contents
// that cannot result from a crash.
func TestInconsistentDirectoryIsCorrupt(t *testing.T) {
	for name, corrupt := range map[string]func(t *testing.T, dir string){
		"missing CURRENT": func(t *testing.T, dir string) { removeAll(t, filepath.Join(dir, "CURRENT")) },
		"invalid CURRENT": func(t *testing.T, dir string) {
			if err := os.WriteFile(filepath.Join(dir, "CURRENT"), []byte("../../etc\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"missing table": func(t *testing.T, dir string) {
			tables, err := filepath.Glob(filepath.Join(currentDir(t, dir), "*.sst"))
			if err != nil || len(tables) == 0 {
				t.Fatalf("Glob = %v, %v; want at least one table", tables, err)
			}
			removeAll(t, tables[0])
		},
		"missing restored store": func(t *testing.T, dir string) {
			d := openDisk(t, dir)
			mustLoad(t, d)
			if err := installSnapshot(d, io.Discard); err != nil {
				t.Fatal(err)
			}
			mustClose(t, d)
			removeAll(t, currentDir(t, dir))
		},
		"empty restored store": func(t *testing.T, dir string) {
			d := openDisk(t, dir)
			mustLoad(t, d)
			if err := installSnapshot(d, io.Discard); err != nil {
				t.Fatal(err)
			}
			mustClose(t, d)
			storeDir := currentDir(t, dir)
			removeAll(t, storeDir)
			if err := os.Mkdir(storeDir, 0o700); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			d := openDisk(t, dir)
			mustLoad(t, d)
			mustFlush(t, d, newModel().step(1))
			mustClose(t, d)
			corrupt(t, dir)
			for range 2 {
				if !loadsAsCorrupt(t, dir) {
					t.Error("Load did not report corruption")
				}
			}
		})
	}
}

// TestNewerVersionIsRejected checks that Open rejects a state with a newer format version and does
// not quarantine it.
func TestNewerVersionIsRejected(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	mustFlush(t, d, newModel().step(1))
	if err := d.WriteNewerHead(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	storeDir := currentDir(t, dir)
	for range 2 {
		_, err := checkpoint.Open(options(dir))
		if !errors.Is(err, checkpoint.ErrVersion) || !strings.Contains(err.Error(), "version 2") {
			t.Fatalf("Open: got error %v, want ErrVersion for version 2", err)
		}
		if got := currentDir(t, dir); got != storeDir {
			t.Errorf("current store = %s, want %s", got, storeDir)
		}
	}
	if quarantined, err := filepath.Glob(filepath.Join(dir, "damaged-*")); err != nil || len(quarantined) > 0 {
		t.Errorf("quarantined stores = %v, %v; want none", quarantined, err)
	}
}

func removeAll(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// TestRebuildFromBackup simulates a node without peers that recovers from a corrupt store.
func TestRebuildFromBackup(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	if _, err := d.OpenBackup(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("OpenBackup without a backup: got error %v, want ErrNotExist", err)
	}
	mustLoad(t, d)
	if _, err := d.Backup(nil); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Backup of empty store: got error %v, want ErrOutOfOrder", err)
	}
	m := newModel()
	mustFlush(t, d, m.step(1), m.step(2))
	for range 2 {
		if meta, err := d.Backup(nil); err != nil || meta.Index != m.head.Index {
			t.Fatalf("Backup: got index %d and error %v, want the latest index", meta.Index, err)
		}
		checkBackup(t, d, m.head.Index)
		mustFlush(t, d, m.step(m.head.Index+1))
	}
	mustClose(t, d)
	corruptFile(t, filepath.Join(currentDir(t, dir), "MANIFEST"))

	d = openDisk(t, dir)
	if _, err := load(d); !errors.Is(err, checkpoint.ErrCorrupt) {
		t.Fatal(err)
	}
	backup, err := d.OpenBackup()
	if err != nil {
		t.Fatal(err)
	}
	staged, err := d.Restore(backup.Mark(), backup)
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, backup)
	m = modelAt(3)
	m.check(t, staged, true)
	if err := staged.Commit(); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, d, m.step(4), m.step(5)) // replay the log
	mustClose(t, d)
	checkNoLeftovers(t, dir)
	d = openDisk(t, dir)
	m.check(t, d, false)
	corruptFile(t, filepath.Join(dir, "kept.snapshot"))
	if _, err := d.OpenBackup(); !errors.Is(err, checkpoint.ErrBadStream) {
		t.Errorf("OpenBackup of corrupt backup: got error %v, want ErrBadStream", err)
	}
}

// TestSecondOpenIsRejected checks that an open directory cannot be opened again, and that the
// attempt does not affect the store.
func TestSecondOpenIsRejected(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	mustFlush(t, d, m.step(1))
	if _, err := checkpoint.Open(options(dir)); !errors.Is(err, checkpoint.ErrInUse) {
		t.Fatalf("second Open: got error %v, want ErrInUse", err)
	}
	mustFlush(t, d, m.step(2))
	mustClose(t, d)
	m.check(t, openDisk(t, dir), false)
	checkNoLeftovers(t, dir)
}

// TestWritesFailBelowReserve checks that Flush and Restore fail without side effects if free space
// is below Options.Reserve.
func TestWritesFailBelowReserve(t *testing.T) {
	if _, err := diskspace.Free(t.TempDir()); errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this system does not report free space")
	}
	o := options(t.TempDir())
	o.Reserve = 1 << 60
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, d)
	mustLoad(t, d)
	if err := d.Flush(newModel().step(1)); !errors.Is(err, raft.ErrDiskFull) {
		t.Errorf("Flush: got error %v, want ErrDiskFull", err)
	}
	meta, stream, err := restoredSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Restore(meta, stream); !errors.Is(err, raft.ErrDiskFull) {
		t.Errorf("Restore: got error %v, want ErrDiskFull", err)
	}
	checkNoLeftovers(t, o.Dir)
	newModel().checkHead(t, d, false)
}

// TestTimeoutExcludesSuspension checks that time during which the process was suspended does not
// count toward the disk timeout.
func TestTimeoutExcludesSuspension(t *testing.T) {
	const step, suspension = time.Second, time.Hour
	steps := slices.Repeat([]time.Duration{step}, 11)
	if end := checkpoint.ExpiryStep(10*step, steps...); end != 9 {
		t.Errorf("timeout expired at step %d, want step 10", end+1)
	}
	steps = append([]time.Duration{suspension, step, suspension}, steps...)
	if end := checkpoint.ExpiryStep(10*step, steps...); end != 11 {
		t.Errorf("with two suspensions, timeout expired at step %d, want step 12", end+1)
	}
}

// TestCommitTimeout checks that a slow commit times out and makes the store unusable, because the
// contents of the disk are then unknown.
func TestCommitTimeout(t *testing.T) {
	o := options(t.TempDir()).WithStalledCommits(t.Context().Done())
	o.Timeout = time.Nanosecond
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, d)
	m := newModel()
	firstErr := d.Flush(m.step(1))
	if firstErr == nil || !strings.Contains(firstErr.Error(), "timed out after 1ns") {
		t.Fatalf("Flush: got error %v, want a timeout", firstErr)
	}
	newModel().checkHead(t, d, false)
	if err := d.Flush(m.step(2)); !errors.Is(err, firstErr) {
		t.Errorf("Flush after timeout: got error %v, want the original error", err)
	}
	if _, err := d.Snapshot(); !errors.Is(err, firstErr) {
		t.Errorf("Snapshot after timeout: got error %v, want the original error", err)
	}
	d.SetTimeout(checkpoint.DefaultTimeout)
	mustClose(t, d)
}

// TestCrashLeftoversAreNotCorruption adds files that Badger leaves behind if it crashes while
// creating or removing a file. The store must still load.
func TestCrashLeftoversAreNotCorruption(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	crashDir := crashedDir(t)
	for name, size := range map[string]int{
		"00000.mem": 0, "99999.mem": 0, // truncated before removal; newly created
		"99998.mem": 7, "99997.mem": 16 << 20,
		"000000.vlog": 0, "999999.vlog": 0, "999998.vlog": 2 << 20,
		"999999.sst": 0, "999998.sst": 1000,
		"DISCARD": 0, "MANIFEST-REWRITE": 100, "REWRITE-KEYREGISTRY": 3,
	} {
		t.Run(fmt.Sprint(name, " of ", size), func(t *testing.T) {
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(crashDir)); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(currentDir(t, dir), name), make([]byte, size), 0o600); err != nil {
				t.Fatal(err)
			}
			if loadsAsCorrupt(t, dir) {
				t.Error("Load reported corruption")
			}
			d := openDisk(t, dir)
			modelAt(60).check(t, d, false)
		})
	}
}
