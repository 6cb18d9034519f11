package snapfile_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/snapfile"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

const realCluster, otherCluster = 1, 2

var start = time.Date(2027, 1, 2, 3, 4, 5, 0, time.FixedZone("east", 3600))

// snapshot returns a snapshot of a cluster at the given log index.
func snapshot(t *testing.T, cluster byte, index uint64) []byte {
	t.Helper()
	table := locktable.NewTable()
	command := locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{cluster}, Seed: 1})
	_, err := table.Apply(1, 1, command)
	must(t, err)
	changes := table.Cut()
	head := checkpoint.Head{
		Meta: changes.Meta, Hash: changes.Hash, Count: changes.Count,
		Index: raft.Index(index), Term: 1,
	}
	head.Config.Voters = []raft.Peer{{ID: raft.PeerID{Node: 1, Incarnation: 1}, Address: "n1:7401"}}
	store := checkpoint.OpenMemory(new(checkpoint.Media))
	must(t, store.Load(func(checkpoint.Record) error { return nil }))
	must(t, store.Flush(checkpoint.ChangeSet{Head: head}))
	stream, err := store.Snapshot()
	must(t, err)
	data, err := io.ReadAll(stream)
	must(t, errors.Join(err, stream.Close(), store.Close()))
	return data
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writing(data []byte, result error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return errors.Join(err, result)
	}
}

// backups is a directory of backups with a clock that advances by step for each backup.
type backups struct {
	t        *testing.T
	dir      string
	now      time.Time
	step     time.Duration
	warnings string // of the last backup
}

func newBackups(t *testing.T) *backups {
	return &backups{t: t, dir: filepath.Join(t.TempDir(), "backups"), now: start, step: time.Hour}
}

// save runs one backup for each index and returns the paths of the new files.
func (b *backups) save(keep int, cluster byte, indexes ...uint64) (paths []string) {
	b.t.Helper()
	for _, index := range indexes {
		f, err := snapfile.Add(b.dir, b.now, writing(snapshot(b.t, cluster, index), nil))
		must(b.t, err)
		b.warnings = ""
		_, err = snapfile.Prune(f, keep, func(w ...string) { b.warnings += strings.Join(w, "\n") })
		must(b.t, err)
		b.now = b.now.Add(b.step)
		paths = append(paths, f.Path)
	}
	return paths
}

func (b *backups) check(warning string, want ...[]string) {
	b.t.Helper()
	got, err := filepath.Glob(filepath.Join(b.dir, "*"))
	must(b.t, err)
	if diff := cmp.Diff(slices.Sorted(slices.Values(slices.Concat(want...))), got); diff != "" {
		b.t.Errorf("files (-want +got):\n%s", diff)
	}
	if !strings.Contains(b.warnings, warning) || (warning == "" && b.warnings != "") {
		b.t.Errorf("got warnings %q, want %q", b.warnings, warning)
	}
}

func TestKeepsTheLastSnapshots(t *testing.T) {
	b := newBackups(t)
	files := b.save(3, realCluster, 8, 9, 10, 10, 11)
	b.check("", files[2:])
	const want = "lockd-20270102T020405Z-01000000000000000000000000000000-8.snap"
	if got := filepath.Base(files[0]); got != want {
		t.Errorf("got name %s, want %s", got, want)
	}
	b.check("", b.save(1, realCluster, 11))
}

func TestFailedSaveChangesNothing(t *testing.T) {
	b := newBackups(t)
	files := b.save(1, realCluster, 1)
	data := snapshot(t, realCluster, 1)
	for name, write := range map[string]func(io.Writer) error{
		"empty":     writing(nil, nil),
		"truncated": writing(data[:len(data)-1], nil),
		"disk full": writing(data, syscall.ENOSPC),
	} {
		if f, err := snapfile.Add(b.dir, start, write); err == nil {
			t.Errorf("%s: added %v, want an error", name, f)
		}
		b.check("", files)
	}
}

func TestCorruptFileIsNotCounted(t *testing.T) {
	b := newBackups(t)
	files := b.save(2, realCluster, 1, 2)
	must(t, os.Truncate(files[1], 20))
	third := b.save(2, realCluster, 3)
	b.check(files[1], files, third)
	b.check("", third, b.save(2, realCluster, 4))
}

func TestWrongClockKeepsTheNewestState(t *testing.T) {
	b := newBackups(t)
	b.step = -1000 * time.Hour
	b.check("", b.save(2, realCluster, 1, 2, 3, 4)[2:])
}

func TestOtherClusterDisplacesNothing(t *testing.T) {
	b := newBackups(t)
	files := b.save(2, realCluster, 5, 6)
	b.check("another cluster", files, b.save(2, otherCluster, 1, 7, 8, 9)[2:])
}

func TestRevertedClusterDisplacesNothing(t *testing.T) {
	b := newBackups(t)
	files := b.save(2, realCluster, 50, 60)
	b.check("has lost changes", files, b.save(2, realCluster, 1, 2, 3)[1:])
}

func TestForeignFilesAreKept(t *testing.T) {
	b := newBackups(t)
	files := b.save(9, realCluster, 1, 2, 3, 4)
	copies := []string{files[0] + ".gz", filepath.Join(b.dir, "lockd.snap"), filepath.Join(b.dir, "a.part-1")}
	for _, path := range copies {
		must(t, os.WriteFile(path, snapshot(t, realCluster, 1), 0o600))
	}
	newerFormat := snapshot(t, realCluster, 4)
	newerFormat[len("lockdsnp")]++
	must(t, errors.Join(
		os.WriteFile(files[0], snapshot(t, otherCluster, 1), 0o600),
		os.Remove(files[1]), os.Mkdir(files[1], 0o700),
		os.Remove(files[2]), os.Symlink(copies[1], files[2]),
		os.WriteFile(files[3], newerFormat, 0o600),
	))
	b.check("do not match its name", files, copies, b.save(1, realCluster, 5))
}

func TestAbandonedDownloadIsRemoved(t *testing.T) {
	b := newBackups(t)
	b.save(1, realCluster, 1)
	abandoned, active := filepath.Join(b.dir, "lockd-download.part-1"), filepath.Join(b.dir, "lockd-download.part-2")
	for path, age := range map[string]time.Duration{abandoned: 2 * time.Hour, active: time.Minute} {
		must(t, os.WriteFile(path, nil, 0o600))
		must(t, os.Chtimes(path, time.Time{}, b.now.Add(-age)))
	}
	b.check("", []string{active}, b.save(1, realCluster, 2))
}

// All runs add their file before any run prunes, which is the worst order.
func TestConcurrentRunsKeepTheLastSnapshots(t *testing.T) {
	b := newBackups(t)
	var files []snapfile.File
	for i := range 6 {
		now := start.Add(time.Duration(i) * time.Second)
		f, err := snapfile.Add(b.dir, now, writing(snapshot(t, realCluster, 7), nil))
		must(t, err)
		files = append(files, f)
	}
	var wg sync.WaitGroup
	for _, f := range files {
		wg.Go(func() {
			if _, err := snapfile.Prune(f, 2, func(w ...string) { t.Errorf("warning: %v", w) }); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	b.check("", []string{files[4].Path, files[5].Path})
}
