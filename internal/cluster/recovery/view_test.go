package recovery_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func describeTree(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			files = append(files, fmt.Sprintln(path, info.Mode(), info.Size(), info.ModTime()))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestReadingDataDirectoryWritesNothing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	intact := loseCluster(t).dirs[2]
	corrupt := copyDataDir(t, intact)
	if err := errors.Join(os.Chmod(intact, 0o750), os.Remove(filepath.Join(corrupt, "state", "CURRENT"))); err != nil {
		t.Fatal(err)
	}
	errDeclined := errors.New("declined")
	for _, dir := range []string{intact, corrupt} {
		before := describeTree(t, dir)
		if _, err := lockd.Inspect(dir); (err == nil) != (dir == intact) {
			t.Errorf("Inspect(%s) = %v, want an error only for %s", dir, err, corrupt)
		}
		_, err := lockd.Recover(t.Context(), lockd.RecoverOptions{
			DataDir: dir, Confirm: func(lockd.Recovery) error { return errDeclined },
		})
		if errors.Is(err, errDeclined) != (dir == intact) || strings.Contains(fmt.Sprint(err), "moved to") {
			t.Errorf("Recover(%s) = %v, want a prompt only for %s, and no quarantine", dir, err, intact)
		}
		if diff := cmp.Diff(before, describeTree(t, dir)); diff != "" {
			t.Errorf("the files changed (-before +after):\n%s", diff)
		}
	}
}
