package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/raft/wal"
)

// TestRestoreFromNodeWithCorruptLog follows the documented procedure for a single node with a
// corrupt log. The node is restored from its own checkpoint, which is newer than any backup.
func TestRestoreFromNodeWithCorruptLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	node := barenode.OnDisk(t, dir).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{node})
	node.Close(t)
	segments, err := filepath.Glob(filepath.Join(dir, nodestore.LogDir, "*.wal"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	if err := os.WriteFile(segments[0], []byte("garbage instead of a segment"), 0o600); err != nil {
		t.Fatal(err)
	}
	node = barenode.OnDisk(t, dir)
	if err := node.Start(t.Context()); !errors.Is(err, wal.ErrCorrupt) {
		t.Fatalf("Start with a corrupt log: got error %v, want ErrCorrupt", err)
	}
	node.Raft = nil
	node.Close(t)

	o := RestoreOptions{Snapshot: dir, Name: "n1", ClusterName: "lockd", DataDir: dir}
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "into itself") {
		t.Errorf("Restore into the source directory: got error %v, want a rejection", err)
	}
	o.Snapshot = dir + ".old"
	if err := os.Rename(dir, o.Snapshot); err != nil {
		t.Fatal(err)
	}
	if info, err := Inspect(o.Snapshot); err != nil || info.Token != lease || info.Locks != 2 {
		t.Errorf("Inspect = %+v, %v; want the lease's token and 2 locks", info, err)
	}
	if _, err := Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	node = barenode.OnDisk(t, dir).MustStart(t)
	node.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("CheckToken of the lease = %+v, want Valid", check)
		}
	})
	node.Close(t)
	if _, err := Inspect(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is not a data directory") {
		t.Errorf("Inspect of empty directory: got error %v, want a rejection", err)
	}
}
