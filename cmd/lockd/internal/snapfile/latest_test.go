package snapfile_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/snapfile"
)

func TestLatest(t *testing.T) {
	dir := t.TempDir()
	add := func(day, incarnation, index int) string {
		name := fmt.Sprintf("lockd-202601%02dT000000Z-%032x-%d.snap", day, incarnation, index)
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	if _, err := snapfile.Latest(dir); !strings.Contains(fmt.Sprint(err), "no snapshots") {
		t.Errorf("empty directory: got error %v", err)
	}
	add(2, 1, 9)
	want := add(1, 1, 10) // the index decides, not the clock
	if got, err := snapfile.Latest(dir); got != filepath.Join(dir, want) || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	want += ", " + add(3, 2, 1)
	if _, err := snapfile.Latest(dir); !strings.HasSuffix(fmt.Sprint(err), want) {
		t.Errorf("two incarnations: got error %v, want one that names %s", err, want)
	}
}
