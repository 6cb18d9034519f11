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

// These files each contain a time. They are next to the checkpoint, so a restore or recovery moves
// them away with the old cluster's state.
const (
	firstBackupFile = "first-backup" // the first attempt
	lastBackupFile  = "last-backup"  // the last success
)

func (n *node) backupTimePath(name string) string {
	return filepath.Join(n.config.DataDir, nodestore.StateDir, name)
}

// recordBackupAttempt handles POST /snapshot/attempted. The first attempt distinguishes a backup
// that has never worked from a cluster without scheduled backups.
func (n *node) recordBackupAttempt(context.Context, struct{}) (CommandResult, error) {
	if !n.hasJoined() {
		return CommandResult{}, errJoining
	}
	now := time.Now()
	isFirst := n.metrics.SetFirstBackupAttempt(now)
	if !isFirst {
		return CommandResult{"an earlier attempt is recorded"}, nil
	}
	return CommandResult{"attempt recorded"}, n.storeBackupTime(firstBackupFile, now)
}

// recordBackup handles POST /snapshot/stored. It uses the node's clock, so the clock of the host
// that stores the backups does not affect the alert.
func (n *node) recordBackup(_ context.Context, s admin.StoredSnapshot) (CommandResult, error) {
	if !n.hasJoined() {
		return CommandResult{}, errJoining
	}
	_, incarnation := n.storage.clusterIDs()
	if own := hex.EncodeToString(incarnation[:]); s.Incarnation != own {
		return CommandResult{}, fmt.Errorf("the snapshot has incarnation %.64q, but this cluster has %q",
			s.Incarnation, own)
	}
	now := time.Now()
	n.metrics.SetLastBackup(now)
	return CommandResult{"backup recorded"}, n.storeBackupTime(lastBackupFile, now)
}

// loadBackupTimes exports the times that were stored before the node was restarted.
func (n *node) loadBackupTimes() {
	if n.config.Memory {
		return
	}
	if at, ok := readTime(n.backupTimePath(firstBackupFile)); ok {
		n.metrics.SetFirstBackupAttempt(at)
	}
	if at, ok := readTime(n.backupTimePath(lastBackupFile)); ok {
		n.metrics.SetLastBackup(at)
	}
}

// storeBackupTime durably writes a time. All times have the same length, so it overwrites the
// previous one in place.
func (n *node) storeBackupTime(name string, at time.Time) error {
	if n.config.Memory {
		return nil
	}
	f, err := os.OpenFile(n.backupTimePath(name), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_, err = f.WriteString(at.UTC().Format(time.RFC3339))
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return fmt.Errorf("store the time of the backup: %w", err)
	}
	return nil
}

// readTime returns the time in a file. Version 0.4.0 left the file empty and used its modification
// time.
func readTime(path string) (time.Time, bool) {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}, false
	}
	text, _ := os.ReadFile(path) // an unreadable file counts as empty
	if at, err := time.Parse(time.RFC3339, string(text)); err == nil {
		return at, true
	}
	return info.ModTime(), true
}
