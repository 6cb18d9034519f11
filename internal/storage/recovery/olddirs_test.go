package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/lockd/locktable"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// backupOptions saves a snapshot with one lease and returns the options that restore it into a new
// directory.
func backupOptions(t *testing.T) RestoreOptions {
	t.Helper()
	b, started := barenode.NewTrio().Node(t.Context(), t, 0, func(c *barenode.Config) { c.Members = nil }) // in memory
	barenode.MustStart(t, started)
	defer b.Close(t)
	populate(t, []*barenode.Node{b})
	return RestoreOptions{
		Snapshot: saveTo(t, b), Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "data"),
	}
}

// listing returns the size and modification time of every file below dir.
func listing(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil {
			files[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return files
}

// runAhead runs a node whose tokens are far ahead of the clock, and returns its directory and its
// last token. That token is only in the log, as after a crash.
func runAhead(t *testing.T, o RestoreOptions) (dir string, token uint64) {
	t.Helper()
	o.TokenFloor, o.NoWait = 1<<52, true
	_, err := Restore(t.Context(), o)
	must(t, err)
	barenode.OnDisk(t, o.DataDir).MustStart(t).Close(t)
	state, earlier := filepath.Join(o.DataDir, nodestore.StateDir), filepath.Join(t.TempDir(), "state")
	must(t, os.CopyFS(earlier, os.DirFS(state)))
	b := barenode.OnDisk(t, o.DataDir).MustStart(t)
	granted := try(t, []*barenode.Node{b}, 1, 0, "new")
	b.Close(t)
	if granted.Code != locktable.Granted {
		t.Fatalf("%+v", granted)
	}
	must(t, errors.Join(os.RemoveAll(state), os.Rename(earlier, state)))
	return o.DataDir, granted.Token
}

func TestRestoreReadsTokensOfOldDirectories(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	old, token := runAhead(t, o)
	for _, place := range []string{"data.old", "data/before-recovery-1", "data.old/before-restore-2", "data"} {
		parent := t.TempDir()
		moved := filepath.Join(parent, place)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(moved), 0o700), os.Rename(old, moved)))
		old = moved
		before := listing(t, old)

		o.DataDir, o.Replace, o.TokenFloor = filepath.Join(parent, "data"), place == "data", token-1
		_, err := Restore(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%d, is in %s", token, old)) {
			t.Fatalf("%s contains token %d, and a restore with a lower floor returned %v", place, token, err)
		}
		if diff := cmp.Diff(before, listing(t, old)); diff != "" && old != o.DataDir {
			t.Errorf("%s was modified:\n%s", place, diff)
		}
	}
	o.TokenFloor = token
	if done, err := Restore(t.Context(), o); err != nil || done.Seed != token || len(done.Warnings) > 0 {
		t.Errorf("with a sufficient floor: %+v, %v", done, err)
	}
}

func TestRestoreReportsCorruptOldDirectory(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	old, token := runAhead(t, o)
	spoil(t, old)
	o.DataDir = old + ".new"
	if _, err := Restore(t.Context(), o); !errors.Is(err, locktable.ErrWallClock) {
		t.Errorf("the backup copy of the checkpoint is ahead of the clock, and Restore returned %v", err)
	}
	o.TokenFloor = token
	done, err := Restore(t.Context(), o)
	if err != nil || len(done.Warnings) != 1 || !strings.Contains(done.Warnings[0], old) {
		t.Errorf("warnings %q and error %v, want a warning about %s", done.Warnings, err, old)
	}
}

func TestRestoreFromDirectoryAppliesLog(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	dir, token := runAhead(t, o)
	o.Snapshot, o.Replace, o.TokenFloor = dir, true, token
	done, err := Restore(t.Context(), o)
	if err != nil || done.Token != token || done.LogError != nil || done.Before != dir+".before-restore-1" {
		t.Errorf("restore in place: %+v, %v; want token %d", done, err, token)
	}
}

func TestRestoreReplacesOnlyTheSameNode(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	_, err := Restore(t.Context(), o)
	must(t, err)
	o.Replace, o.ClusterName = true, "another"
	if _, err := Restore(t.Context(), o); !errors.Is(err, nodestore.ErrOtherNode) {
		t.Errorf("replacing a node of another cluster returned %v", err)
	}
}

// TestRestoreCrashes interrupts a restore at every step. No empty node can start in between, and
// repeating the restore completes it without touching other files.
func TestRestoreCrashes(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	crashed := errors.New("crashed")
	for _, at := range []step{stepApplied, stepNamed, stepStatePlaced} {
		o.DataDir, o.crash = filepath.Join(t.TempDir(), "data"), crashAfter(at, crashed)
		if _, err := Restore(t.Context(), o); !errors.Is(err, crashed) {
			t.Fatalf("step %d: %v", at, err)
		}
		if err := Unplaced(o.DataDir); !errors.Is(err, ErrUnplaced) {
			t.Errorf("step %d: a node may start: %v", at, err)
		}
		o.crash = nil
		_, err := Restore(t.Context(), o)
		must(t, err)
		if info, err := Inspect(o.DataDir); err != nil || info.Locks != 2 {
			t.Errorf("step %d: %+v, %v", at, info, err)
		}
	}
}

func TestRestoreOnAnyNodeOfAList(t *testing.T) {
	t.Parallel()
	o := backupOptions(t)
	o.InitialCluster = []nodestore.Member{{Name: "n1", Raft: "h:1"}, {Name: "n2", Raft: "h:2"}}
	for name, members := range map[string]int{"n1": 2, "n2": 0} {
		o.Name, o.DataDir = name, filepath.Join(t.TempDir(), "data")
		_, err := Restore(t.Context(), o)
		must(t, err)
		id, err := nodestore.ReadIdentity(o.DataDir)
		if err != nil || id.Name != name || len(id.Members) != members || !id.Bootstraps() {
			t.Errorf("%s: %+v, %v", name, id, err)
		}
	}
}

func TestRestoreOfSnapshotWithEarlierWait(t *testing.T) {
	t.Parallel()
	const month = 720 * time.Hour
	o := backupOptions(t)
	o.WaitFor = month
	_, err := Restore(t.Context(), o)
	must(t, err)
	if info, err := Inspect(o.DataDir); err != nil || info.GrantsIn != month {
		t.Errorf("before the first start: %+v, %v", info, err)
	}
	b := barenode.OnDisk(t, o.DataDir).MustStart(t)
	o.Snapshot = saveTo(t, b)
	b.Close(t)
	for _, test := range []struct {
		noWait        bool
		waitFor, want time.Duration
	}{{false, 0, month}, {true, 0, 0}, {false, time.Minute, time.Minute}} {
		o.DataDir, o.NoWait, o.WaitFor = filepath.Join(t.TempDir(), "data"), test.noWait, test.waitFor
		done, err := Restore(t.Context(), o)
		if err != nil || done.WaitFor != test.want || done.Wait != (test.want > 0) || done.GrantsIn != month {
			t.Fatalf("%+v: %+v, %v", test, done, err)
		}
		b := barenode.OnDisk(t, o.DataDir).MustStart(t)
		b.State.View(func(table *locktable.Table) {
			if left := table.EmbargoLeft(); left != test.want {
				t.Errorf("%+v: the cluster waits for %v", test, left)
			}
		})
		if reply := try(t, []*barenode.Node{b}, 1, test.want, "lock"); reply.Code != locktable.Granted {
			t.Errorf("%+v: after the wait: %+v", test, reply)
		}
		b.Close(t)
	}
}

// TestTokenSearchRecordsOnlyRelevantDirectories guards against a search that is quadratic in the
// number of unrelated directories, or that follows a cycle of links.
func TestTokenSearchRecordsOnlyRelevantDirectories(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	for _, name := range []string{"data", "unrelated", "cycle"} {
		must(t, os.Mkdir(filepath.Join(parent, name), 0o700))
	}
	must(t, os.Symlink(".", filepath.Join(parent, "cycle", "before-1")))
	search := &tokenSearch{clusterName: "lockd", scratch: filepath.Join(parent, "scratch")}
	_, err := search.seed(t.Context(), filepath.Join(parent, "data"), 0)
	if err != nil || len(search.visited) != 1 || len(search.warnings) > 0 {
		t.Errorf("%d directories recorded, warnings %q, error %v", len(search.visited), search.warnings, err)
	}
}

// TestStagingKeepsTheOldLog simulates an operator who puts back only the identity after an
// interrupted swap.
func TestStagingKeepsTheOldLog(t *testing.T) {
	t.Parallel()
	s := &staging{dataDir: t.TempDir()}
	log := s.path(previousDir, nodestore.LogDir)
	must(t, os.MkdirAll(log, 0o700))
	built := s.build(func(*nodestore.Dir) (nodestore.Identity, error) { return nodestore.Identity{}, nil })
	if discarded := DiscardStaged(s.dataDir); built == nil || discarded == nil || !exists(log) {
		t.Errorf("build returned %v, DiscardStaged returned %v; the log exists: %v", built, discarded, exists(log))
	}
}
