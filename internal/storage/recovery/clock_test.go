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

// TestNeighboursTellOfTheClock restores a snapshot beside the directory of a node that has just taken part in its cluster, and beside one
// that was itself restored with tokens which no clock would give.
func TestNeighboursTellOfTheClock(t *testing.T) {
	beside := t.TempDir()
	b := barenode.OnDisk(t, filepath.Join(beside, "moved aside")).MustStart(t)
	populate(t, []*barenode.Node{b})
	path := saveTo(t, b)
	b.Close(t)
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(beside, "new")}
	segments, err := filepath.Glob(filepath.Join(beside, "moved aside", nodestore.LogDir, "*"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	written := time.Now()
	for _, at := range []time.Time{written.Add(time.Hour), written} {
		if err := os.Chtimes(segments[0], at, at); err != nil {
			t.Fatal(err)
		}
		if _, err := Restore(t.Context(), o); errors.Is(err, locktable.ErrWallClock) != at.After(written) {
			t.Errorf("the clock shows %v, the log beside it was written at %v: %v", written, at, err)
		}
	}

	o.DataDir, o.TokenFloor = filepath.Join(beside, "with a floor"), 1<<52
	if _, err := Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	o.DataDir, o.TokenFloor = filepath.Join(beside, "without"), 0
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "--token-floor") {
		t.Errorf("beside a node with higher tokens than the clock gives: %v", err)
	}
	o.ClusterName = "another"
	if _, err := Restore(t.Context(), o); err != nil {
		t.Errorf("for another cluster: %v", err)
	}
}
