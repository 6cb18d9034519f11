//go:build unix

package snapshotcmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestSnapshotRestoreOfGroup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node, backups, dataDir := clitest.StartCluster(t, 1).Addresses(0), t.TempDir(), t.TempDir()
	_, stderr, code := clitest.Run(t, node.Client, "snapshot", "save", "--keep=1", backups, "--http", node.HTTP)
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	for _, test := range []struct {
		flags   string
		code    int
		message string
	}{
		{"--group=n1", exit.Usage, "requires --group, --group-dir and --replace"},
		{"--replace", exit.Usage, "requires --group, --group-dir and --replace"},
		{"--replace --group=n2,n3", exit.Failure, `node "n1" is not in the group`},
		{"--replace --group=n1", 0, "as node n1 of a new cluster"},
		{"--replace --group=n1", 0, "has already been done"},
	} {
		args := []string{
			"snapshot", "restore", backups, "--latest", "--name=n1", "--data-dir", dataDir,
			"--group-dir", filepath.Join(backups, "restore-1"),
		}
		_, stderr, code := clitest.Run(t, "", append(args, strings.Fields(test.flags)...)...)
		if code != test.code || !strings.Contains(stderr, test.message) {
			t.Errorf("%s: got exit code %d, stderr: %s; want %d and %q",
				test.flags, code, stderr, test.code, test.message)
		}
	}
}
