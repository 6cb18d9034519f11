//go:build unix

package testcluster

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// binaries holds the lockd executables that this process has built. Main removes them.
var binaries struct {
	mu    sync.Mutex        // guards paths, and makes tests wait for a build that is in progress
	paths map[string]string // by commit; the working tree has the empty key
}

// Binary returns the path of the lockd executable of the working tree. The first call builds it.
// The package's TestMain must call Main.
//
// In the main module, a change to the executable's source invalidates cached test results. The go
// command does not track files outside a test's module, so tests in other modules need -count=1.
func Binary(t testing.TB) string {
	t.Helper()
	return BinaryAt(t, "")
}

// BinaryAt is like Binary, but builds a commit from the git history unless commit is empty.
func BinaryAt(t testing.TB, commit string) string {
	t.Helper()
	binaries.mu.Lock()
	defer binaries.mu.Unlock()
	if path, ok := binaries.paths[commit]; ok {
		return path
	}
	root := SourceAt(t, commit)
	// Unlike go build, go run keeps the linked executable in the build cache. Its -exec flag copies
	// the executable instead of running it.
	build := []string{"go", "run", "-buildvcs=false", "-exec=cp"}
	if commit == "" {
		trackSources(t, root)
	} else {
		// Releases do not use cgo. With -trimpath, cache keys do not include the directory.
		build = append(append([]string{"env", "CGO_ENABLED=0"}, build...), "-trimpath")
	}
	dir, err := os.MkdirTemp("", "lockd-binary-") //nolint:usetesting // the executable outlives t
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.Remove(dir) }() // succeeds only if the build has failed
	path := filepath.Join(dir, "lockd")
	output(t, root, append(build, "./cmd/lockd", path)...)
	if binaries.paths == nil {
		binaries.paths = map[string]string{}
	}
	binaries.paths[commit] = path
	return path
}

// SourceAt returns a temporary directory with the files of a commit from the git history. If commit
// is empty, it returns the root of the working tree.
func SourceAt(t testing.TB, commit string) string {
	t.Helper()
	root := output(t, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/lockd/lockd")
	if commit == "" {
		return root
	}
	if err := exec.CommandContext(t.Context(), "git", "-C", root, "cat-file", "-e", commit).Run(); err != nil {
		t.Fatalf("find commit %s (a shallow clone needs git fetch --unshallow): %v", commit, err)
	}
	source, archive := t.TempDir(), filepath.Join(t.TempDir(), "source.tar")
	output(t, root, "git", "archive", "--output", archive, commit)
	output(t, source, "tar", "-xf", archive)
	return source
}

// trackSources makes the source of the lockd executable an input of the test. The test cache
// records the files that the test process accesses, but not those that a child process reads.
func trackSources(t testing.TB, root string) {
	t.Helper()
	const format = `{{if and .Module .Module.Main}}{{.Module.GoMod}}
{{range .GoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{end}}`
	for file := range strings.SplitSeq(output(t, root, "go", "list", "-deps", "-f", format, "./cmd/lockd"), "\n") {
		_, _ = os.Stat(file)
		if dir := filepath.Dir(file); dir != root {
			_, _ = os.Stat(dir) // changes when a file is added
		}
	}
}

func removeBinaries() {
	binaries.mu.Lock()
	defer binaries.mu.Unlock()
	for _, path := range binaries.paths {
		_ = os.RemoveAll(filepath.Dir(path))
	}
}

// output runs a command in dir and returns its standard output without surrounding white space.
func output(t testing.TB, dir string, command ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
