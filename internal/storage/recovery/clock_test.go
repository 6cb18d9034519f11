package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/lockd/locktable"
)

// TestRestoreChecksClockAgainstSiblingDirectories checks that Restore rejects the wall clock if a
// sibling data directory of the same cluster has a log from the future, or a token seed ahead of
// the clock.
func TestRestoreChecksClockAgainstSiblingDirectories(t *testing.T) {
	parent := t.TempDir()
	node := barenode.OnDisk(t, filepath.Join(parent, "old")).MustStart(t)
	populate(t, []*barenode.Node{node})
	path := saveSnapshot(t, node)
	node.Close(t)
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(parent, "new")}
	segments, err := filepath.Glob(filepath.Join(parent, "old", nodestore.LogDir, "*"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	now := time.Now()
	for _, modTime := range []time.Time{now.Add(time.Hour), now} {
		if err := os.Chtimes(segments[0], modTime, modTime); err != nil {
			t.Fatal(err)
		}
		if _, err := Restore(t.Context(), o); errors.Is(err, locktable.ErrWallClock) != modTime.After(now) {
			t.Errorf("clock at %v, sibling log written at %v: got error %v, want ErrWallClock only if the log is newer",
				now, modTime, err)
		}
	}

	o.DataDir, o.TokenFloor = filepath.Join(parent, "with-floor"), 1<<52
	if _, err := Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	o.DataDir, o.TokenFloor = filepath.Join(parent, "without-floor"), 0
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "--token-floor") {
		t.Errorf("sibling has tokens ahead of the clock: got error %v, want it to mention --token-floor", err)
	}
	o.ClusterName = "another"
	if _, err := Restore(t.Context(), o); err != nil {
		t.Errorf("Restore with another cluster name: %v", err)
	}
}
