package prereq

import (
	"os"
	"os/exec"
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
