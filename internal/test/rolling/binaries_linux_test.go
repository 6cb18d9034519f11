package rolling

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// fastLink omits debug information, which accounts for much of the link time.
const fastLink = "-ldflags=-w"

// oldBinaries maps a commit to the path of its binary.
var oldBinaries = struct {
	sync.Mutex
	paths map[string]string
}{paths: map[string]string{}}

// requireCommit skips the test if git or the commit is unavailable, as in a source archive or a
// shallow clone. In CI the test fails instead.
func requireCommit(t *testing.T, commit string) {
	t.Helper()
	err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").Run()
	if err != nil && os.Getenv("CI") != "true" {
		t.Skipf("commit %s is unavailable; this test needs git and a full clone: %v", commit, err)
	}
}

// binaryAt returns the path of the lockd binary of a commit. It is built once per test run.
func binaryAt(t *testing.T, commit string) string {
	t.Helper()
	oldBinaries.Lock()
	defer oldBinaries.Unlock()
	if path, ok := oldBinaries.paths[commit]; ok {
		return path
	}
	path, err := buildCommit(t.Context(), commit)
	if err != nil {
		t.Fatalf("build %s (a shallow clone needs git fetch --unshallow): %v", commit, err)
	}
	oldBinaries.paths[commit] = path
	return path
}

// buildCommit builds the lockd binary of a commit, in a subdirectory next to currentBinary. The
// -trimpath flag makes cached packages independent of the source directory, so later test runs only
// have to link the binary.
func buildCommit(ctx context.Context, commit string) (string, error) {
	dir, err := os.MkdirTemp(filepath.Dir(currentBinary), "old-")
	if err != nil {
		return "", err
	}
	archive, path := filepath.Join(dir, "source.tar"), filepath.Join(dir, "lockd.bin")
	for _, args := range [][]string{
		{"git", "-C", "../../..", "archive", "--output", archive, commit},
		{"tar", "-xf", archive, "-C", dir},
		{"go", "build", "-C", dir, "-trimpath", "-buildvcs=false", fastLink, "-o", path, "./cmd/lockd"},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // like a release build
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
	}
	return path, nil
}
