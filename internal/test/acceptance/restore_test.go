package acceptance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestPitfallTokensIncreaseAfterRestore restores a backup to a new three-node cluster. Every new
// token must be higher than all tokens of the old cluster, including those granted after the
// backup. Renewing a lease that the backup does not contain must fail with ErrNotHeld.
func TestPitfallTokensIncreaseAfterRestore(t *testing.T) {
	tier.System(t)
	t.Parallel()
	old := testcluster.Start(t, 3)
	holder := newClient(t, old.Endpoints(), 15*time.Second)
	mustLock(t, holder, "before")
	path := filepath.Join(t.TempDir(), "lockd.snap")
	backup, err := os.Create(path)
	if err == nil {
		err = errors.Join(old.Server(0).SaveSnapshot(t.Context(), backup), backup.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	var highest uint64
	for range 100 {
		l := mustLock(t, holder, "after")
		highest = l.Token()
		mustUnlock(t, l)
	}
	lease, err := holder.AcquireLease(t.Context(), "leased after the backup", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	highest = max(highest, lease.Token())

	restored := testcluster.Start(t, 3, func(i int, c *lockd.Config) {
		if i != 0 {
			return
		}
		_, err := lockd.Restore(t.Context(), lockd.RestoreOptions{
			Snapshot: path, Name: c.Name, DataDir: c.DataDir, InitialCluster: c.InitialCluster, NoWait: true,
		})
		if err != nil {
			t.Fatal(err)
		}
	})
	c := newClient(t, restored.Endpoints(), 15*time.Second)
	for _, name := range []string{"before", "after", "new"} {
		l := mustLock(t, c, name) // holds from the old cluster must not block it
		if l.Token() <= highest {
			t.Errorf("%s: got token %d, want one above the old cluster's %d", name, l.Token(), highest)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	if err := c.Lease(lease.Ref()).Renew(ctx, time.Hour); !errors.Is(err, client.ErrNotHeld) {
		t.Errorf("Renew of a lease granted after the backup: got %v, want ErrNotHeld", err)
	}
}

// callTimeout limits a call, so that a stuck test fails instead of hanging.
const callTimeout = 30 * time.Second
