package grouprestore_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/grouprestore"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

var nodes = []string{"a", "b", "c"}

// fixture is a group whose nodes all have the data of an old cluster.
type fixture struct {
	t        *testing.T
	id       string // name of the restore
	root     string
	invalid  error // result of the snapshot's verification
	restores int   // number of completed restores
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, id: "restore-1", root: t.TempDir()}
	for _, name := range nodes {
		f.addData(name)
	}
	return f
}

func (f *fixture) addData(name string) {
	dir := filepath.Join(f.root, name)
	err := errors.Join(os.MkdirAll(filepath.Join(dir, nodestore.LogDir), 0o700),
		os.WriteFile(filepath.Join(dir, nodestore.IdentityFile), nil, 0o600))
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) remove(names ...string) {
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(f.root, name)); err != nil {
			f.t.Fatal(err)
		}
	}
}

// find returns the nodes that have a file that matches pattern.
func (f *fixture) find(pattern string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(name string) bool {
		matches, _ := filepath.Glob(filepath.Join(f.root, name, pattern))
		return matches == nil
	})
}

// run runs the named nodes together for up to a minute, and returns those that may start.
func (f *fixture) run(names ...string) (started []string) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	results := map[string]chan error{}
	for _, name := range names {
		g := grouprestore.Group{
			Dir: filepath.Join(f.root, "shared", f.id), Nodes: nodes, Name: name,
			DataDir: filepath.Join(f.root, name), Logf: f.t.Logf,
		}
		result := make(chan error)
		results[name] = result
		go func() { result <- g.Run(ctx, f.restore) }()
	}
	for _, name := range names {
		if err := <-results[name]; err == nil {
			started = append(started, name)
		}
	}
	return started
}

func (f *fixture) restore(emptyOthers func() error) error {
	if f.invalid != nil {
		return f.invalid
	}
	if err := emptyOthers(); err != nil {
		return err
	}
	f.check("nodes with old data during the restore", f.find(nodestore.IdentityFile), "a")
	f.restores++
	return nil
}

func (f *fixture) check(what string, got []string, want ...string) {
	f.t.Helper()
	if !slices.Equal(got, want) {
		f.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestNothingChangesUntilAllNodesHaveStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		// Each node has replied in some attempt, but never all in the same one.
		for _, names := range [][]string{{"a"}, {"a", "b"}, {"a", "c"}, {"b", "c"}, {"a"}} {
			f.check("started nodes", f.run(names...))
			f.check("nodes with old data", f.find(nodestore.IdentityFile), nodes...)
		}
		f.check("started nodes", f.run(nodes...), nodes...)
		f.check("nodes with an archive", f.find("before-restore-*/"+nodestore.LogDir), "b", "c")
	})
}

func TestInvalidSnapshotChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.invalid = errors.New("corrupt")
		f.check("started nodes", f.run(nodes...))
		f.check("nodes with old data", f.find(nodestore.IdentityFile), nodes...)
	})
}

func TestRunningNodeBlocksTheRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		dir, err := nodestore.OpenDir(filepath.Join(f.root, "c"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = dir.Close() }()
		f.check("started nodes", f.run(nodes...))
		f.check("nodes with old data", f.find(nodestore.IdentityFile), nodes...)
	})
}

func TestAbandonedRestoreIsSuperseded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.id, f.invalid = "abandoned", errors.New("missing")
		f.run("a")
		f.id, f.invalid = "completed", nil
		f.run(nodes...)
		f.id = "abandoned"
		f.check("started nodes", f.run(nodes...), nodes...)
		if f.restores != 1 {
			t.Errorf("got %d restores, want 1", f.restores)
		}
	})
}

func TestRestoreIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.run(nodes...)
		for _, lost := range [][]string{nil, {"a"}, nodes, {"shared"}, nodes} {
			f.remove(lost...)
			for _, name := range nodes {
				f.addData(name)
			}
			f.check("started nodes", f.run(nodes...), nodes...)
			f.check("nodes with data", f.find(nodestore.IdentityFile), nodes...)
		}
		if f.restores != 1 {
			t.Errorf("got %d restores, want 1", f.restores)
		}
	})
}
