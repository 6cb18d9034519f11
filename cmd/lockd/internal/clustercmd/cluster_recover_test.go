//go:build unix

package clustercmd

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestClusterRecover checks that the command prints the quorum, changes nothing without
// confirmation, and leaves a node that serves requests.
func TestClusterRecover(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	var dir string
	c := clitest.StartCluster(t, 3, func(i int, c *lockd.Config) {
		if i == 2 {
			dir = c.DataDir
		}
	})
	_, stderr, code := clitest.Run(t, "", "cluster", "recover", "--data-dir", dir, "--yes")
	if code != exit.Failure || !strings.Contains(stderr, "in use by another lockd process") {
		t.Errorf("running node: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
	ref, stderr, code := clitest.Run(t, c.Addresses(2).Client, "lease", "acquire", "kept", "--ttl", "5h", "-q")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	for i := range 3 {
		c.Crash(i)
	}
	_, stderr, code = clitest.Run(t, "", "cluster", "recover", "--data-dir", dir)
	if code != exit.Failure || !strings.Contains(stderr, "2 of 3 needed for a quorum") ||
		!strings.Contains(stderr, "run on a terminal, or pass --yes") {
		t.Errorf("without confirmation: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
	backup := dir + ".before-recovery-1"
	if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("stat backup without confirmation: got error %v, want ErrNotExist", err)
	}
	copied := t.TempDir()
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	_, stderr, code = clitest.Run(t, "", "cluster", "recover", "--data-dir", copied, "--yes", "--wait=15s")
	if code != 0 || !strings.Contains(stderr, "longest TTL in the data, which is 5h") {
		t.Errorf("short embargo: got exit code %d (want 0 and a warning about leases), stderr: %s", code, stderr)
	}
	stdout, stderr, code := clitest.Run(t, "", "cluster", "recover", "--data-dir", dir,
		"--yes", "--no-wait", "-o", "json")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	clitest.CheckJSONKeys(t, stdout, "name", "cluster_name", "data_dir", "old_data_dir", "old_voters",
		"index", "term", "locks", "newest_token", "tokens_above", "waits", "wait_ms")
	if _, err := os.Stat(backup); err != nil {
		t.Errorf("stat backup after the recovery: %v", err)
	}
	recoveredCluster := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) { c.Name, c.DataDir = "n3", dir })
	_, stderr, code = clitest.Run(t, recoveredCluster.Addresses(0).Client, "lease", "renew", strings.TrimSpace(ref))
	if code != 0 {
		t.Errorf("renew the lease after the recovery: %s", stderr)
	}
	recoveredCluster.Stop(0)
	_, stderr, code = clitest.Run(t, "", "cluster", "recover", "--data-dir", dir, "--yes")
	if code != exit.Failure || !strings.Contains(stderr, "the only voter") {
		t.Errorf("second recovery: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
}
