//go:build linux

package fencing_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
)

// pythonCommand returns a shell command for the first python3 in PATH that has the required
// modules. The command imports a copy of the lockd package.
func pythonCommand(t *testing.T) string {
	t.Helper()
	client := t.TempDir()
	check.OK(t, os.CopyFS(filepath.Join(client, "lockd"), os.DirFS("../../client/python/lockd")))
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		python := filepath.Join(dir, "python3")
		if exec.CommandContext(t.Context(), python, "-c", "import msgpack, uvicorn").Run() == nil {
			return fmt.Sprintf("env PYTHONPATH=%q %q", client, python)
		}
	}
	skipOnError(t, errors.New("no python3 in PATH can import msgpack and uvicorn"))
	return ""
}

// pythonExample returns a shell command that runs the example containing text with testdata/run.py.
func pythonExample(t *testing.T, text string) string {
	t.Helper()
	runner, err := filepath.Abs("testdata/run.py")
	check.OK(t, err)
	file := filepath.Join(t.TempDir(), "example.py")
	check.OK(t, os.WriteFile(file, []byte(example(t, text)), 0o600))
	return fmt.Sprintf("%s %q %q", pythonCommand(t), runner, file)
}

// nodeExample adds the example containing text to a project, and returns a shell command that runs
// it with testdata/run.mjs.
func nodeExample(t *testing.T, project, text string) string {
	t.Helper()
	runner, err := filepath.Abs("testdata/run.mjs")
	check.OK(t, err)
	file, err := os.CreateTemp(project, "example-*.mjs")
	check.OK(t, err)
	_, err = file.WriteString(example(t, text))
	check.OK(t, errors.Join(err, file.Close()))
	return fmt.Sprintf("node %q %q", runner, file.Name())
}
