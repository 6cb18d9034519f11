package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft/wal"
)

// TestRestoreFromADamagedNode follows the advice for a node that is alone: what its directory still has is more than any copy.
func TestRestoreFromADamagedNode(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	b := barenode.OnDisk(t, dir).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{b})
	b.Close(t)
	segments, err := filepath.Glob(filepath.Join(dir, nodestore.LogDir, "*.wal"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	if err := os.WriteFile(segments[0], []byte("nothing of what was there"), 0o600); err != nil {
		t.Fatal(err)
	}
	b = barenode.OnDisk(t, dir)
	if err := b.Start(t.Context()); !errors.Is(err, wal.ErrRetired) {
		t.Fatalf("with a damaged log: %v", err)
	}
	b.Raft = nil
	b.Close(t)

	o := RestoreOptions{Snapshot: dir, Name: "n1", ClusterName: "lockd", DataDir: dir}
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "into itself") {
		t.Errorf("a directory into itself: %v", err)
	}
	o.Snapshot = dir + ".aside"
	if err := os.Rename(dir, o.Snapshot); err != nil {
		t.Fatal(err)
	}
	if info, err := Inspect(o.Snapshot); err != nil || info.Token != lease || info.Locks != 2 {
		t.Errorf("inspect: %+v, %v", info, err)
	}
	if _, err := Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	b = barenode.OnDisk(t, dir).MustStart(t)
	b.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("the lease: %+v", check)
		}
	})
	b.Close(t)
	if _, err := Inspect(t.TempDir()); err == nil || !strings.Contains(err.Error(), "the directory of no node") {
		t.Errorf("inspect an empty directory: %v", err)
	}
}
