package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
)

// TestRestoreChecksClockAgainstSiblingDirectories checks that Restore rejects the wall clock if a
// sibling data directory of the same cluster has a log from the future, and continues from a token
// seed that is ahead of the clock.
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
	result, err := Restore(t.Context(), o)
	if err != nil || result.Seed <= 1<<52 || !strings.Contains(strings.Join(result.Warnings, ""), "--token-floor") {
		t.Errorf("sibling has tokens ahead of the clock: got %+v, %v; want a higher seed and a warning", result, err)
	}
	if !strings.Contains(strings.Join(result.Warnings, ""), "tokens in "+parent) {
		t.Errorf("got the warnings %q, want them to name the sibling", result.Warnings)
	}
	o.DataDir, o.ClusterName = filepath.Join(parent, "another"), "another"
	if result, err := Restore(t.Context(), o); err != nil || result.Seed >= 1<<52 {
		t.Errorf("Restore with another cluster name = %+v, %v; want a seed from the clock", result, err)
	}
}
