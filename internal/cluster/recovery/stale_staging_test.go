package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/internal/cluster/recovery"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestStartDiscardsAbandonedStaging starts a node with its old files after a recovery was
// interrupted before it replaced them. The start must discard the staged files, so that they are
// not installed if the old files are later moved away.
func TestStartDiscardsAbandonedStaging(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, nodestore.StagingDir)} {
		d, err := nodestore.OpenDir(path)
		if err != nil {
			t.Fatal(err)
		}
		id := nodestore.NewIdentity(nodestore.IdentityConfig{ClusterName: "lockd", Name: "n1"})
		if err := errors.Join(d.Save(id), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
	testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.DataDir = dir }).Stop(0)
	if err := os.Remove(filepath.Join(dir, nodestore.IdentityFile)); err != nil {
		t.Fatal(err)
	}
	if err := recovery.CheckInterrupted(dir); err != nil {
		t.Error(err)
	}
}
