package replica

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// How often a backup copy of the checkpoint is written.
const (
	backupEvery      = time.Hour
	backupEveryAlone = 10 * time.Minute // of the only voter
	backupBytesAlone = 256 << 20        // of the only voter's log
	backupRetry      = 30 * time.Second
	// backupEnds is how long a copy that is being written may take to end early; only a disk that hangs takes longer.
	backupEnds = 10 * time.Second
)

// runBackups writes backup copies of the checkpoint until ctx ends. It begins with the one that is there.
func (r *Replica) runBackups(ctx context.Context) {
	due := time.NewTimer(r.findBackup())
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.backupNow:
		case <-due.C:
		}
		due.Reset(r.backUp(ctx.Done()))
	}
}

// findCopy verifies the copy that is there, and returns when the next one is due.
func (r *Replica) findBackup() time.Duration {
	r.mu.RLock()
	known := r.backedUp.Index > 0
	r.mu.RUnlock()
	if known {
		return r.backupInterval()
	}
	s, err := r.backups.OpenBackup()
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		r.log.Warn("the backup copy cannot be used", slog.Any("error", err))
		return 0
	}
	r.noteBackup(s.Mark())
	if err := s.Close(); err != nil {
		r.log.Warn("close the backup copy", slog.Any("error", err))
	}
	return r.backupInterval()
}

func (r *Replica) backupInterval() time.Duration {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if onlyVoter(r.mark.Config) {
		return backupEveryAlone
	}
	return backupEvery
}

// backUp writes a backup copy, and returns when the next one is due.
func (r *Replica) backUp(stop <-chan struct{}) time.Duration {
	began := time.Now()
	if r.store.Head().Index == 0 {
		return flushLatest // there is nothing yet
	}
	mark, err := r.backups.Backup(stop)
	if err == nil {
		r.noteBackup(mark)
	} else if errors.Is(err, checkpoint.ErrClosed) {
		return backupRetry
	} else {
		r.log.Warn("write a backup copy of the checkpoint", slog.Any("error", err))
	}
	if r.opt.Events.BackedUp != nil {
		r.opt.Events.BackedUp(time.Since(began), err)
	}
	if err != nil {
		return backupRetry
	}
	return r.backupInterval()
}

func (r *Replica) noteBackup(mark raft.Mark) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backedUp, r.logged = mark, 0
}

// noteLogged counts what the only voter has to keep of its log. It is called with mu held.
func (r *Replica) noteLogged(bytes int) {
	if r.backups == nil || !onlyVoter(r.mark.Config) {
		return
	}
	if r.logged += int64(bytes); r.logged >= cmp.Or(r.opt.BackupBytes, backupBytesAlone) {
		r.logged = 0
		signal(r.backupNow)
	}
}
