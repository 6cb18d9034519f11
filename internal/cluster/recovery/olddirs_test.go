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

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/internal/test/tier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newRestoreOptions saves a snapshot with one lease and returns options that restore it into a new
// directory.
func newRestoreOptions(t *testing.T) RestoreOptions {
	t.Helper()
	// Run a single node in memory.
	node, started := barenode.NewTrio().StartNode(t.Context(), t, 0, func(c *barenode.Config) { c.Members = nil })
	barenode.MustStart(t, started)
	defer node.Close(t)
	populate(t, []*barenode.Node{node})
	return RestoreOptions{
		Snapshot: saveSnapshot(t, node), Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "data"),
	}
}

// listFiles returns the size and modification time of every file under dir.
func listFiles(t *testing.T, dir string) map[string]string {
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

// runWithHighTokens runs a node whose tokens are far ahead of the clock, and returns its directory
// and its last token. That token is only in the log, as it would be after a crash.
func runWithHighTokens(t *testing.T, o RestoreOptions) (dir string, token uint64) {
	t.Helper()
	o.TokenFloor, o.NoWait = 1<<52, true
	_, err := Restore(t.Context(), o)
	must(t, err)
	barenode.OnDisk(t, o.DataDir).MustStart(t).Close(t)
	state, savedState := filepath.Join(o.DataDir, nodestore.StateDir), filepath.Join(t.TempDir(), "state")
	must(t, os.CopyFS(savedState, os.DirFS(state)))
	node := barenode.OnDisk(t, o.DataDir).MustStart(t)
	reply := tryAcquire(t, []*barenode.Node{node}, 1, 0, "new")
	node.Close(t)
	if reply.Code != locktable.Granted {
		t.Fatalf("acquire = %+v, want Granted", reply)
	}
	must(t, errors.Join(os.RemoveAll(state), os.Rename(savedState, state)))
	return o.DataDir, reply.Token
}

func TestRestoreReadsTokensOfOldDirectories(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	oldDir, token := runWithHighTokens(t, o)
	for _, location := range []string{"data.old", "data/before-recovery-1", "data.old/before-restore-2", "data"} {
		parent := t.TempDir()
		movedDir := filepath.Join(parent, location)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(movedDir), 0o700), os.Rename(oldDir, movedDir)))
		oldDir = movedDir
		before := listFiles(t, oldDir)

		o.DataDir, o.Replace, o.TokenFloor = filepath.Join(parent, "data"), location == "data", token-1
		_, err := Restore(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%d, is in %s", token, oldDir)) {
			t.Fatalf("%s contains token %d: Restore with a lower floor returned %v, want the token and its directory",
				location, token, err)
		}
		if diff := cmp.Diff(before, listFiles(t, oldDir)); diff != "" && oldDir != o.DataDir {
			t.Errorf("%s was modified:\n%s", location, diff)
		}
	}
	o.TokenFloor = token
	if result, err := Restore(t.Context(), o); err != nil || result.Seed != token || len(result.Warnings) > 0 {
		t.Errorf("Restore with a sufficient floor = %+v, %v; want the floor as seed and no warnings", result, err)
	}
}

func TestRestoreReportsCorruptOldDirectory(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	oldDir, token := runWithHighTokens(t, o)
	corruptCheckpoint(t, oldDir)
	o.DataDir = oldDir + ".new"
	o.TokenFloor = 1
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "too low") {
		t.Errorf("backup copy is ahead of the clock: got error %v, want the floor to be too low", err)
	}
	o.TokenFloor = token
	result, err := Restore(t.Context(), o)
	if err != nil || len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0], oldDir) {
		t.Errorf("got warnings %q and error %v, want one warning about %s", result.Warnings, err, oldDir)
	}
}

func TestRestoreFromDirectoryAppliesLog(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	dir, token := runWithHighTokens(t, o)
	o.Snapshot, o.Replace, o.TokenFloor = dir, true, token
	result, err := Restore(t.Context(), o)
	if err != nil || result.Token != token || result.LogError != nil || result.ArchiveDir != dir+".before-restore-1" {
		t.Errorf("Restore in place = %+v, %v; want token %d", result, err, token)
	}
}

func TestRestoreReplacesOnlyTheSameNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	_, err := Restore(t.Context(), o)
	must(t, err)
	o.Replace, o.ClusterName = true, "another"
	if _, err := Restore(t.Context(), o); !errors.Is(err, nodestore.ErrOtherNode) {
		t.Errorf("replacing a node of another cluster: got error %v, want ErrOtherNode", err)
	}
}

func TestSecondRestoreKeepsTheEmbargo(t *testing.T) {
	tier.System(t)
	o := newRestoreOptions(t)
	o.NoWait, o.WaitFor = false, 2*locktable.MaxLeaseTTL
	_, err := Restore(t.Context(), o)
	must(t, err)
	o.WaitFor, o.Replace = 0, true
	if result, err := Restore(t.Context(), o); err != nil || result.WaitFor != 2*locktable.MaxLeaseTTL {
		t.Errorf("got an embargo of %v, %v; want that of the replaced node", result.WaitFor, err)
	}
}

// TestRestoreCrashes interrupts a restore at each step. The directory must be reported as
// interrupted, so that no node starts in it, and repeating the restore must succeed.
func TestRestoreCrashes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	errCrashed := errors.New("crashed")
	for _, crashStep := range []step{stepApplied, stepIdentityStaged, stepStateInstalled} {
		o.DataDir, o.crashHook = filepath.Join(t.TempDir(), "data"), crashAfter(crashStep, errCrashed)
		if _, err := Restore(t.Context(), o); !errors.Is(err, errCrashed) {
			t.Fatalf("step %d: got error %v, want the simulated crash", crashStep, err)
		}
		if err := CheckInterrupted(o.DataDir); !errors.Is(err, ErrInterrupted) {
			t.Errorf("step %d: got error %v, want ErrInterrupted", crashStep, err)
		}
		o.crashHook = nil
		_, err := Restore(t.Context(), o)
		must(t, err)
		if info, err := Inspect(o.DataDir); err != nil || info.Locks != 2 {
			t.Errorf("step %d: Inspect = %+v, %v; want 2 locks", crashStep, info, err)
		}
	}
}

func TestRestoreOnAnyListedMember(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := newRestoreOptions(t)
	o.InitialCluster = []nodestore.Member{{Name: "n1", Raft: "h:1"}, {Name: "n2", Raft: "h:2"}}
	for name, members := range map[string]int{"n1": 2, "n2": 0} {
		o.Name, o.DataDir = name, filepath.Join(t.TempDir(), "data")
		_, err := Restore(t.Context(), o)
		must(t, err)
		id, err := nodestore.ReadIdentity(o.DataDir)
		if err != nil || id.Name != name || len(id.Members) != members || !id.Bootstraps() {
			t.Errorf("%s: got identity %+v, %v; want a bootstrapping node with %d members", name, id, err, members)
		}
	}
}

func TestRestoreSnapshotWithPendingEmbargo(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const pending = 2 * locktable.MaxLeaseTTL // longer than the default
	o := newRestoreOptions(t)
	o.WaitFor = pending
	_, err := Restore(t.Context(), o)
	must(t, err)
	if info, err := Inspect(o.DataDir); err != nil || info.RemainingEmbargo != pending {
		t.Errorf("Inspect before the first start = %+v, %v; want an embargo of %v", info, err, pending)
	}
	node := barenode.OnDisk(t, o.DataDir).MustStart(t)
	o.Snapshot = saveSnapshot(t, node)
	node.Close(t)
	for _, test := range []struct {
		noWait        bool
		waitFor, want time.Duration
	}{{false, 0, pending}, {true, 0, 0}, {false, time.Minute, time.Minute}} {
		o.DataDir, o.NoWait, o.WaitFor = filepath.Join(t.TempDir(), "data"), test.noWait, test.waitFor
		result, err := Restore(t.Context(), o)
		if err != nil || result.WaitFor != test.want || result.Wait != (test.want > 0) ||
			result.RemainingEmbargo != pending {
			t.Fatalf("%+v: unexpected Restore result: %+v, %v", test, result, err)
		}
		node := barenode.OnDisk(t, o.DataDir).MustStart(t)
		node.State.View(func(table *locktable.Table) {
			if remaining := table.EmbargoLeft(); remaining != test.want {
				t.Errorf("%+v: unexpected remaining embargo %v", test, remaining)
			}
		})
		if reply := tryAcquire(t, []*barenode.Node{node}, 1, test.want, "lock"); reply.Code != locktable.Granted {
			t.Errorf("%+v: acquire after the embargo = %+v, want Granted", test, reply)
		}
		node.Close(t)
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
	search := &tokenSearch{clusterName: "lockd", scratchPath: filepath.Join(parent, "scratch")}
	_, err := search.seed(t.Context(), filepath.Join(parent, "data"), 0)
	if err != nil || len(search.visitedDirs) != 1 || len(search.warnings) > 0 {
		t.Errorf("got %d visited directories, warnings %q and error %v; want 1 and no problems",
			len(search.visitedDirs), search.warnings, err)
	}
}

// TestStagingKeepsOldLog simulates a crash after the old files were moved to the staging directory.
// The operator then moves back only the identity file. The old log, which is still in the staging
// directory, must not be deleted.
func TestStagingKeepsOldLog(t *testing.T) {
	t.Parallel()
	s := &staging{dataDir: t.TempDir()}
	log := s.path(previousDir, nodestore.LogDir)
	must(t, os.MkdirAll(log, 0o700))
	buildErr := s.build(func(*nodestore.Dir) (nodestore.Identity, error) { return nodestore.Identity{}, nil })
	if discardErr := DiscardStaged(s.dataDir); buildErr == nil || discardErr == nil || !exists(log) {
		t.Errorf("build returned %v, DiscardStaged returned %v, log exists = %v; want two errors and true",
			buildErr, discardErr, exists(log))
	}
}
