//go:build unix

package python_test

import (
	"embed"
	"os"
	"os/exec"
	"testing"
)

// The tests run from embedded sources so that planted bugs apply to them.
//
//go:embed lockd/*.py lockd/guard/*.py tests/test_guard.py
var guardSources embed.FS

func TestGuard(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), findPython(t, "msgpack"), "-B", "-m", "unittest", "tests/test_guard.py")
	cmd.Dir = t.TempDir()
	if err := os.CopyFS(cmd.Dir, guardSources); err != nil {
		t.Fatal(err)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
