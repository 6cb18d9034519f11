package lockd

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// backupTimePath returns the path of an empty file whose modification time is the time of the last
// backup. The file is next to the checkpoint, so a restore or recovery moves it away with the old
// cluster's state.
func (n *node) backupTimePath() string {
	return filepath.Join(n.config.DataDir, nodestore.StateDir, "last-backup")
}

// recordBackup handles POST /snapshot/stored. It uses the node's clock, so the clock of the host
// that stores the backups does not affect the alert.
func (n *node) recordBackup(_ context.Context, s admin.StoredSnapshot) (CommandResult, error) {
	if !n.hasJoined() {
		return CommandResult{}, errJoining
	}
	_, incarnation := n.clusterIDs()
	if own := hex.EncodeToString(incarnation[:]); s.Incarnation != own {
		return CommandResult{}, fmt.Errorf("the snapshot has incarnation %.64q, but this cluster has %q",
			s.Incarnation, own)
	}
	now := time.Now()
	n.metrics.SetLastBackup(now)
	if !n.config.Memory {
		if err := touch(n.backupTimePath(), now); err != nil {
			return CommandResult{}, fmt.Errorf("store the time of the backup: %w", err)
		}
	}
	return CommandResult{"backup recorded"}, nil
}

// loadBackupTime exports the time that recordBackup stored before the node was restarted.
func (n *node) loadBackupTime() {
	if n.config.Memory {
		return
	}
	if info, err := os.Stat(n.backupTimePath()); err == nil {
		n.metrics.SetLastBackup(info.ModTime())
	}
}

// touch creates a file if necessary, and durably sets its modification time.
func touch(path string, at time.Time) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(os.Chtimes(path, at, at), f.Sync(), f.Close())
}
