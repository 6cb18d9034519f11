package prereq

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// Missing ends the test for the given reason.
func Missing(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

// Programs ends the test if one of the named programs is not installed.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	tier.NotQuick(t)
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, err.Error())
		}
	}
}

// Python returns the first python3 on the PATH that can import the modules, which are separated by
// commas. It ends the test if there is none.
func Python(t testing.TB, modules string) string {
	t.Helper()
	script := "import sys, " + modules + "; print(sys.executable)"
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		out, err := exec.CommandContext(t.Context(), filepath.Join(dir, "python3"), "-c", script).Output()
		if err == nil {
			return strings.TrimSpace(string(out))
		}
	}
	Missing(t, "no python3 on the PATH can import "+modules)
	return ""
}
