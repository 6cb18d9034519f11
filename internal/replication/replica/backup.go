package replica

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// Scheduling of checkpoint backups.
const (
	defaultBackupInterval   = time.Hour
	soleVoterBackupInterval = 10 * time.Minute
	soleVoterBackupBytes    = 256 << 20 // bytes of log that trigger a backup on a sole voter
	backupRetryDelay        = 30 * time.Second
	// backupStopTimeout is how long Run waits for a canceled backup to stop. Only a hung disk takes
	// longer.
	backupStopTimeout = 10 * time.Second
)

// runBackups writes backups of the checkpoint until ctx is done. It first verifies the existing
// backup.
func (r *Replica) runBackups(ctx context.Context) {
	timer := time.NewTimer(r.findBackup())
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.backupNow:
		case <-timer.C:
		}
		timer.Reset(r.backUp(ctx.Done()))
	}
}

// findBackup verifies the existing backup and returns the time until the next one is due.
func (r *Replica) findBackup() time.Duration {
	r.mu.RLock()
	verified := r.lastBackup.Index > 0
	r.mu.RUnlock()
	if verified {
		return r.backupInterval()
	}
	s, err := r.backups.OpenBackup()
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		r.log.Warn("checkpoint backup is unusable", slog.Any("error", err))
		return 0
	}
	r.recordBackup(s.Mark())
	if err := s.Close(); err != nil {
		r.log.Warn("failed to close the checkpoint backup", slog.Any("error", err))
	}
	return r.backupInterval()
}

func (r *Replica) backupInterval() time.Duration {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if isSoleVoter(r.meta.Config) {
		return soleVoterBackupInterval
	}
	return defaultBackupInterval
}

// backUp writes a backup and returns the time until the next one is due.
func (r *Replica) backUp(stop <-chan struct{}) time.Duration {
	start := time.Now()
	if r.store.Head().Index == 0 {
		return maxFlushInterval // nothing has been flushed yet
	}
	meta, err := r.backups.Backup(stop)
	if err == nil {
		r.recordBackup(meta)
	} else if errors.Is(err, checkpoint.ErrClosed) {
		return backupRetryDelay
	} else {
		r.log.Warn("failed to write a checkpoint backup", slog.Any("error", err))
	}
	if r.opts.Events.BackedUp != nil {
		r.opts.Events.BackedUp(time.Since(start), err)
	}
	if err != nil {
		return backupRetryDelay
	}
	return r.backupInterval()
}

func (r *Replica) recordBackup(meta raft.SnapshotMeta) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastBackup, r.logBytes = meta, 0
}

// countLogBytes adds to the size of the log that a sole voter has retained since its last backup.
// It triggers a backup when the size reaches Options.BackupBytes. r.mu must be held.
func (r *Replica) countLogBytes(bytes int) {
	if r.backups == nil || !isSoleVoter(r.meta.Config) {
		return
	}
	r.logBytes += int64(bytes)
	if r.logBytes >= cmp.Or(r.opts.BackupBytes, soleVoterBackupBytes) {
		r.logBytes = 0
		sleep.Wake(r.backupNow)
	}
}
