package rolling

import (
	"os"
	"os/exec"
	"testing"
)

// requireCommit skips the test if git or the commit is unavailable, as in a source archive or a
// shallow clone. In CI the test fails instead.
func requireCommit(t *testing.T, commit string) {
	t.Helper()
	err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").Run()
	if err != nil && os.Getenv("CI") != "true" {
		t.Skipf("commit %s is unavailable; this test needs git and a full clone: %v", commit, err)
	}
}
