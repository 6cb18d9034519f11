package checkpoint_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// fixture opens stores that share the same underlying storage.
type fixture struct {
	open       func(t testing.TB) checkpoint.Store
	corrupt    func(t testing.TB) // corrupts the storage; no store may be open
	checkClean func(t testing.TB) // fails the test if there are leftover files
}

func diskFixture(t testing.TB) fixture {
	dir := t.TempDir()
	return fixture{
		open:       func(t testing.TB) checkpoint.Store { return openDisk(t, dir) },
		corrupt:    func(t testing.TB) { corruptFile(t, filepath.Join(currentDir(t, dir), "MANIFEST")) },
		checkClean: func(t testing.TB) { checkNoLeftovers(t, dir) },
	}
}

func memoryFixture(testing.TB) fixture {
	media := &checkpoint.Media{}
	return fixture{
		open:       func(testing.TB) checkpoint.Store { return checkpoint.OpenMemory(media) },
		corrupt:    func(testing.TB) { media.Corrupt() },
		checkClean: func(testing.TB) {},
	}
}

// options returns options with a small reserve, so that the tests pass on a nearly full disk.
func options(dir string) checkpoint.Options { return checkpoint.Options{Dir: dir, Reserve: 1 << 20} }

func openDisk(t testing.TB, dir string) *checkpoint.Disk {
	t.Helper()
	d, err := checkpoint.Open(options(dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustClose(t, d) })
	return d
}

func currentDir(t testing.TB, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, strings.TrimSpace(string(b)))
}

// corruptFile inverts the middle byte of a file.
func corruptFile(t testing.TB, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 0xff
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// checkNoLeftovers checks that dir contains only CURRENT, the store that it refers to, and
// optionally a backup.
func checkNoLeftovers(t testing.TB, dir string) {
	t.Helper()
	current := filepath.Base(currentDir(t, dir))
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		switch e.Name() {
		case "CURRENT", "kept.snapshot", current:
		default:
			t.Errorf("unexpected file %s; the current store is %s", e.Name(), current)
		}
	}
}

// TestConformance runs the same tests against Disk and Memory. Each runs in a synctest bubble,
// which verifies that Close stops all goroutines.
func TestConformance(t *testing.T) {
	tests := []struct {
		name string
		test func(*testing.T, fixture)
	}{
		{"new store is empty", testEmpty},
		{"flushed state survives a restart", testFlush},
		{"invalid change sets are rejected", testInvalidSets},
		{"largest change set fits in one transaction", testLargestChangeSet},
		{"snapshot is isolated from later flushes", testSnapshot},
		{"restored state replaces the current state", testRestore},
		{"discarded state is removed", testDiscard},
		{"invalid stream leaves no files", testBadStream},
		{"unloaded or older state cannot be committed", testCommitRejected},
		{"corruption is reported until the state is replaced", testCorruption},
		{"hash mismatch is corruption", testHashMismatch},
		{"callback error is not corruption", testLoadCallbackError},
		{"calls fail after Close", testClosed},
	}
	for _, kind := range []struct {
		name       string
		newFixture func(testing.TB) fixture
	}{{"disk", diskFixture}, {"memory", memoryFixture}} {
		for _, test := range tests {
			t.Run(kind.name+"/"+test.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test.test(t, kind.newFixture(t)) })
			})
		}
	}
}

func testEmpty(t *testing.T, f fixture) {
	s := f.open(t)
	if err := s.Flush(modelAt(0).step(1)); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Flush before Load: got error %v, want ErrOutOfOrder", err)
	}
	newModel().check(t, s, false)
	if _, err := s.Snapshot(); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Snapshot of empty store: got error %v, want ErrOutOfOrder", err)
	}
	if err := s.Load(func(checkpoint.Record) error { return nil }); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("second Load: got error %v, want ErrOutOfOrder", err)
	}
	mustClose(t, s)
	newModel().check(t, f.open(t), false)
	f.checkClean(t)
}

func testFlush(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	for i := raft.Index(1); i <= 30; i++ {
		mustFlush(t, s, m.step(i))
		m.checkHead(t, s, false)
		if i%10 == 0 {
			mustClose(t, s)
			s = f.open(t)
			m.checkHead(t, s, false)
			m.check(t, s, false)
		}
	}
	mustFlush(t, s, m.apply(31, put("empty", ""), del("nonexistent"), del("twice"), put("twice", "x")))
	mustClose(t, s)
	m.check(t, f.open(t), false)
	f.checkClean(t)
}

func testInvalidSets(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, m.step(5))
	manyRecords := make([]checkpoint.Record, checkpoint.MaxSetRecords+1)
	for i := range manyRecords {
		manyRecords[i] = del(fmt.Sprint("k", i))
	}
	largeRecords := make([]checkpoint.Record, 3)
	for i := range largeRecords {
		largeRecords[i] = put(fmt.Sprint("k", i), strings.Repeat("v", checkpoint.MaxSetBytes/3))
	}
	longKey := m.clone().apply(6, put(strings.Repeat("k", checkpoint.MaxKeyBytes+1), ""))
	longValue := m.clone().apply(6, put("k", strings.Repeat("v", checkpoint.MaxValueBytes+1)))
	noConfig, longMeta := m.clone().apply(6), m.clone().apply(6)
	noConfig.Config = raft.Config{}
	longMeta.Meta = make([]byte, checkpoint.MaxMetaBytes+1)
	for _, c := range []struct {
		name     string
		set      checkpoint.ChangeSet
		want     error
		wantText string
	}{
		{"same index", m.clone().apply(5), checkpoint.ErrOutOfOrder, "index 5"},
		{"earlier index", m.clone().apply(4), checkpoint.ErrOutOfOrder, "index 4 is not after the current index 5"},
		{
			"too many records", m.clone().apply(6, manyRecords...),
			checkpoint.ErrTooLarge, "change set at index 6 has 12001 records",
		},
		{"too many bytes", m.clone().apply(6, largeRecords...), checkpoint.ErrTooLarge, "change set at index 6"},
		{"key too long", longKey, checkpoint.ErrInvalid, "kkk"},
		{"empty key", m.clone().apply(6, put("", "")), checkpoint.ErrInvalid, `""`},
		{"head key", m.clone().apply(6, put("\x00", "")), checkpoint.ErrInvalid, "x00"},
		{"meta key", m.clone().apply(6, put("m", "")), checkpoint.ErrInvalid, "m"},
		{"value too long", longValue, checkpoint.ErrTooLarge, `"k"`},
		{"empty configuration", noConfig, checkpoint.ErrInvalid, "voters"},
		{"meta record too long", longMeta, checkpoint.ErrTooLarge, "meta"},
	} {
		if err := s.Flush(c.set); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: got error %v, want %v containing %q", c.name, err, c.want, c.wantText)
		}
	}
	m.checkHead(t, s, false)
	mustFlush(t, s, m.step(6))
	mustClose(t, s)
	m.check(t, f.open(t), false)
}

func testLargestChangeSet(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	records := make([]checkpoint.Record, checkpoint.MaxSetRecords)
	for i := range records {
		records[i] = put(fmt.Sprintf("k%06d", i), strings.Repeat("v", 75))
	}
	mustFlush(t, s, m.apply(1, records...))
	mustFlush(t, s, m.apply(2, put("a", strings.Repeat("a", checkpoint.MaxValueBytes)),
		put("b", strings.Repeat("b", checkpoint.MaxValueBytes))))
	mustClose(t, s)
	m.check(t, f.open(t), false)
}

func testSnapshot(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	for i := raft.Index(1); i <= 20; i++ {
		mustFlush(t, s, m.step(i))
	}
	modelAtSnapshot := m.clone()
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var stream bytes.Buffer
	for i := raft.Index(21); i <= 40; i++ { // flush while reading the snapshot
		if _, err := io.CopyN(&stream, snapshot, 1000); err != nil {
			t.Fatal(err)
		}
		mustFlush(t, s, m.step(i))
	}
	if _, err := io.Copy(&stream, snapshot); err != nil {
		t.Fatal(err)
	}
	mustClose(t, snapshot)
	if snapshot.Mark().Position != modelAtSnapshot.head.Position {
		t.Errorf("snapshot position = %v, want %v", snapshot.Mark().Position, modelAtSnapshot.head.Position)
	}
	other := mustLoad(t, checkpoint.OpenMemory(&checkpoint.Media{}))
	staged := mustRestore(t, other, snapshot.Mark(), stream.Bytes())
	modelAtSnapshot.check(t, staged, true)
	if n, err := snapshot.Read(make([]byte, 1)); n > 0 || !errors.Is(err, checkpoint.ErrClosed) {
		t.Errorf("Read after Close = %d, %v; want 0, ErrClosed", n, err)
	}
}

func testRestore(t *testing.T, f fixture) {
	remote := modelAt(40)
	meta, stream := sampleStream(t, checkpoint.ChangeSet{Head: remote.head, Records: allRecords(remote)})
	s, local := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, local.step(1), local.step(2))
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	staged := mustRestore(t, s, meta, stream)
	mustFlush(t, s, local.step(3)) // the current state remains writable
	local.checkHead(t, s, false)
	remote.check(t, staged, true)
	if err := staged.Commit(); err != nil {
		t.Fatal(err)
	}
	staged.Discard() // no effect after Commit
	remote.checkHead(t, s, true)
	if old, err := checkpoint.Verify(snapshot); err != nil || old.Index != 2 {
		t.Errorf("snapshot opened before Commit: got index %d and error %v, want index 2", old.Index, err)
	}
	mustClose(t, snapshot)
	mustClose(t, s)
	s = f.open(t)
	remote.check(t, s, true)
	f.checkClean(t)
	mustFlush(t, s, remote.step(41))
	remote.checkHead(t, s, false)
	mustClose(t, s)
	remote.check(t, f.open(t), false)
}

// allRecords returns all records of m, in no particular order.
func allRecords(m *model) (records []checkpoint.Record) {
	for k, v := range m.records {
		records = append(records, put(k, v))
	}
	return records
}

func testDiscard(t *testing.T, f fixture) {
	meta, stream := sampleStream(t, newModel().step(40))
	s, local := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, local.step(1))
	staged := mustRestore(t, s, meta, stream)
	if _, err := load(staged); err != nil {
		t.Fatal(err)
	}
	staged.Discard()
	staged.Discard()
	f.checkClean(t)
	if err := staged.Commit(); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Commit after Discard: got error %v, want ErrOutOfOrder", err)
	}
	if _, err := load(staged); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Load after Discard: got error %v, want ErrOutOfOrder", err)
	}
	pending := mustRestore(t, s, meta, stream) // left for Close to remove
	mustClose(t, s)
	pending.Discard()
	local.check(t, f.open(t), false)
	f.checkClean(t)
}

func testBadStream(t *testing.T, f fixture) {
	meta, stream := sampleStream(t, newModel().step(40))
	s, local := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, local.step(1))
	other := meta
	other.Term++
	flipped := bytes.Clone(stream)
	flipped[len(flipped)/2] ^= 1
	for name, bad := range map[string]struct {
		meta   raft.SnapshotMeta
		stream []byte
	}{
		"wrong metadata":       {other, stream},
		"truncated":            {meta, stream[:len(stream)-1]},
		"truncated in a block": {meta, stream[:len(stream)/2]},
		"bit flip":             {meta, flipped},
		"trailing data":        {meta, append(bytes.Clone(stream), 0)},
		"empty":                {meta, nil},
	} {
		if _, err := s.Restore(bad.meta, bytes.NewReader(bad.stream)); !errors.Is(err, checkpoint.ErrBadStream) {
			t.Errorf("%s: got error %v, want ErrBadStream", name, err)
		}
		f.checkClean(t)
	}
	mustFlush(t, s, local.step(2))
	mustClose(t, s)
	local.check(t, f.open(t), false)
}

func testCommitRejected(t *testing.T, f fixture) {
	meta, stream := sampleStream(t, newModel().step(10))
	s, local := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, local.step(1))
	staged := mustRestore(t, s, meta, stream)
	if err := staged.Commit(); !errors.Is(err, checkpoint.ErrOutOfOrder) {
		t.Errorf("Commit before Load: got error %v, want ErrOutOfOrder", err)
	}
	if _, err := load(staged); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s, local.step(11))
	if err := staged.Commit(); !errors.Is(err, checkpoint.ErrOutOfOrder) ||
		!strings.Contains(err.Error(), "index 10 is older than the current state at index 11") {
		t.Errorf("Commit of older state: got error %v, want ErrOutOfOrder with both indexes", err)
	}
	staged.Discard()
	mustFlush(t, s, local.step(12))
	mustClose(t, s)
	local.check(t, f.open(t), false)
}

func testCorruption(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, m.step(1), m.step(2))
	mustClose(t, s)
	f.corrupt(t)
	for range 2 { // the error persists across restarts
		s = f.open(t)
		var corruptErr *checkpoint.CorruptError
		if records, err := load(s); !errors.As(err, &corruptErr) || !errors.Is(err, checkpoint.ErrCorrupt) {
			t.Fatalf("Load: got %d records and error %v, want CorruptError", len(records), err)
		}
		newModel().checkHead(t, s, false)
		mustClose(t, s)
	}
	s = f.open(t)
	if _, err := load(s); !errors.Is(err, checkpoint.ErrCorrupt) {
		t.Fatal(err)
	}
	remote := newModel()
	meta, stream := sampleStream(t, remote.step(9))
	staged := mustRestore(t, s, meta, stream)
	remote.check(t, staged, true)
	if err := staged.Commit(); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s, remote.step(10))
	mustClose(t, s)
	remote.check(t, f.open(t), false)
	f.checkClean(t)
}

func testHashMismatch(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	set := m.step(1)
	set.Hash[1]++
	mustFlush(t, s, set)
	mustClose(t, s)
	s = f.open(t)
	if _, err := load(s); !errors.Is(err, checkpoint.ErrCorrupt) || !strings.Contains(err.Error(), "hash") {
		t.Fatalf("Load: got error %v, want a hash mismatch", err)
	}
	m = newModel()
	mustFlush(t, s, m.step(1)) // rebuild from the first log entry
	mustClose(t, s)
	m.check(t, f.open(t), false)
	f.checkClean(t)
}

func testLoadCallbackError(t *testing.T, f fixture) {
	s, m := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, m.step(1))
	mustClose(t, s)
	s = f.open(t)
	errUnknown := errors.New("unknown version")
	err := s.Load(func(checkpoint.Record) error { return errUnknown })
	if !errors.Is(err, errUnknown) || errors.Is(err, checkpoint.ErrCorrupt) {
		t.Fatalf("Load: got error %v, want the callback's error and no corruption", err)
	}
	m.check(t, s, false)
	f.checkClean(t)
}

func testClosed(t *testing.T, f fixture) {
	meta, stream := sampleStream(t, newModel().step(10))
	s, m := mustLoad(t, f.open(t)), newModel()
	mustFlush(t, s, m.step(1))
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	staged := mustRestore(t, s, meta, stream)
	mustClose(t, s)
	mustClose(t, s)
	calls := map[string]func() error{
		"flush":    func() error { return s.Flush(m.step(2)) },
		"load":     func() error { return s.Load(func(checkpoint.Record) error { return nil }) },
		"snapshot": func() error { _, err := s.Snapshot(); return err },
		"restore":  func() error { _, err := s.Restore(meta, bytes.NewReader(stream)); return err },
		"commit":   staged.Commit,
		"read":     func() error { _, err := snapshot.Read(make([]byte, 9)); return err },
	}
	for name, call := range calls {
		if err := call(); !errors.Is(err, checkpoint.ErrClosed) {
			t.Errorf("%s after Close: got error %v, want ErrClosed", name, err)
		}
	}
	mustClose(t, snapshot)
	f.checkClean(t)
}
