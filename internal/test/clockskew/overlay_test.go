package clockskew_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/clockskew"
	"github.com/lockd/lockd/internal/test/tier"
)

func goroot(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// TestSkewed runs the tests in skewed_test.go in a binary that has the patched runtime.
func TestSkewed(t *testing.T) {
	tier.Full(t)
	if clockskew.Enabled {
		t.Skip("already running with the patched runtime")
	}
	if testing.Short() {
		t.Skip("skipping in short mode: rebuilds package runtime")
	}
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skipf("the overlay does not support %s/%s", runtime.GOOS, runtime.GOARCH)
	}
	// Listing the directory makes the test cache track files that only the child process compiles.
	if _, err := os.ReadDir("."); err != nil {
		t.Fatal(err)
	}
	overlay, err := clockskew.Overlay(goroot(t), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-v", "-timeout=24h",
		"-overlay="+overlay, "-tags=clockskew", "-run=.", ".").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: TestDrift") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestOverlayRejectsChangedRuntime checks that Overlay fails if the text of a patch is missing or
// occurs twice.
func TestOverlayRejectsChangedRuntime(t *testing.T) {
	tier.Full(t)
	names := []string{"time_nofake.go", "timeasm.go", "time_linux_amd64.s"}
	root := goroot(t)
	for _, modified := range names {
		for _, copies := range []int{0, 2} {
			fakeRoot := t.TempDir()
			if err := os.MkdirAll(filepath.Join(fakeRoot, "src", "runtime"), 0o755); err != nil {
				t.Fatal(err)
			}
			for _, name := range names {
				text, err := os.ReadFile(filepath.Join(root, "src", "runtime", name))
				if err != nil {
					t.Fatal(err)
				}
				if name == modified {
					text = []byte(strings.Repeat(string(text), copies))
				}
				if err := os.WriteFile(filepath.Join(fakeRoot, "src", "runtime", name), text, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := clockskew.Overlay(fakeRoot, t.TempDir()); err == nil ||
				!strings.Contains(err.Error(), modified) {
				t.Errorf("%s with %d copies of its content: got error %v, want one that names the file",
					modified, copies, err)
			}
		}
	}
	if _, err := clockskew.Overlay(t.TempDir(), t.TempDir()); err == nil {
		t.Error("Overlay succeeded with an empty GOROOT")
	}
}
