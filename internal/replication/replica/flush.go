package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// Flush timing. A longer interval saves writes, because more records are created and deleted
// between two flushes. After a crash, at most one second of changes must be replayed from the log.
const (
	minFlushInterval    = 100 * time.Millisecond
	maxFlushInterval    = time.Second
	flushIntervalFactor = 50 // target ratio of the interval to the duration of a flush
	flushRetryDelay     = time.Second
)

// Run flushes changes to the store until ctx is done, then flushes the remainder and returns. After
// that, Apply still works but nothing more is written.
//
// An error means that the node must stop: either the store has failed permanently, or an entry
// could not be applied. Run returns such an error immediately, without waiting for a backup that
// may be blocked on the same disk.
func (r *Replica) Run(ctx context.Context) error {
	defer r.backlog.close()
	ctx, cancel := context.WithCancel(ctx)
	backupsDone := make(chan struct{})
	go func() {
		defer close(backupsDone)
		if r.backups != nil {
			r.runBackups(ctx)
		}
	}()
	err := r.flushLoop(ctx)
	cancel()
	if err == nil {
		err = r.Flush()
	}
	if isTemporary(err) {
		r.log.Warn("final checkpoint flush failed; the changes remain in the log", slog.Any("error", err))
		err = nil
	}
	if err == nil {
		err = checkpoint.RunWithTimeout(backupStopTimeout, "stop the backup", func() error {
			<-backupsDone
			return nil
		})
	}
	if err != nil {
		r.fail(err)
	}
	return err
}

// flushLoop writes full change sets as soon as they enter the backlog, and all other changes after
// the flush interval.
func (r *Replica) flushLoop(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	timerSet, retrying := false, false
	for interval := r.interval(0); ; {
		var all bool
		changed := r.changed
		if timerSet {
			changed = nil // Apply would otherwise wake this goroutine for every batch
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.failedCh:
			return r.fatalError()
		case <-changed:
			timer.Reset(interval)
			timerSet = true
			continue
		case <-r.backlog.notEmpty:
		case <-timer.C:
			all, timerSet = true, false
		}
		start := time.Now()
		var target raft.Index
		if all {
			target = r.AppliedIndex()
		}
		err := r.flushAfterLog(ctx, target)
		if all {
			interval = r.interval(time.Since(start))
		}
		switch {
		case ctx.Err() != nil && errors.Is(err, context.Cause(ctx)):
			return nil
		case isTemporary(err):
			if !retrying {
				r.log.Warn("checkpoint flush failed; will retry (the changes remain in the log)",
					slog.Any("error", err))
			}
			retrying = true
			timer.Reset(flushRetryDelay)
			timerSet = true
		case err != nil:
			return err
		case retrying:
			retrying = false
			r.log.Info("checkpoint flushes resumed")
		}
	}
}

// isTemporary reports whether err is a store error that changed nothing and can be retried.
func isTemporary(err error) bool {
	return errors.Is(err, raft.ErrDiskFull) || errors.Is(err, raft.ErrResourceExhausted)
}

// interval returns the time until the next flush, given the duration of the last one.
func (r *Replica) interval(lastDuration time.Duration) time.Duration {
	if r.opts.FlushInterval > 0 {
		return r.opts.FlushInterval
	}
	return min(max(flushIntervalFactor*lastDuration, minFlushInterval), maxFlushInterval)
}

// LogSynced implements raft.EarlyApplier. From the first call on, a change set is written only once
// its last entry is durable in the log. A checkpoint that is ahead of the log would look like a
// loss of entries after a crash.
func (r *Replica) LogSynced(i raft.Index) {
	r.followsLog.Store(true)
	if uint64(i) > r.synced.applied.Load() {
		r.synced.advance(i)
	}
}

// Flush writes all entries that were applied before the call to the store, and blocks until they
// are durable. It stops at a change set that is ahead of the log; see LogSynced. Run flushes
// periodically, so Flush is needed only if Run is not used.
func (r *Replica) Flush() error {
	_, err := r.flush(r.AppliedIndex())
	return err
}

// flushAfterLog is like flush, but waits for the log. It returns the cause of ctx if ctx is done
// during that wait.
func (r *Replica) flushAfterLog(ctx context.Context, target raft.Index) error {
	for {
		unsynced, err := r.flush(target)
		if unsynced == 0 {
			return err
		}
		if err := r.synced.wait(ctx, unsynced); err != nil {
			return err
		}
	}
}

// flush writes the change sets in the backlog, and all changes up to the applied entry target. If a
// change set is ahead of the log, flush stops and returns the index of that set.
func (r *Replica) flush(target raft.Index) (unsynced raft.Index, err error) {
	r.flushSem <- struct{}{}
	defer func() { <-r.flushSem }()
	for {
		s, ok := r.backlog.first()
		switch {
		case ok:
		case r.store.Head().Index >= target:
			return 0, nil
		case !r.cutNow():
			return 0, fmt.Errorf("replica: flush: %w", r.stopError())
		default:
			continue
		}
		if r.followsLog.Load() && uint64(s.meta.Index) > r.synced.applied.Load() {
			return s.meta.Index, nil
		}
		if err := r.write(s); err != nil {
			return 0, err
		}
		r.backlog.drop()
	}
}

var errStopped = errors.New("flushing has stopped")

func (r *Replica) stopError() error {
	if err := r.fatalError(); err != nil {
		return err
	}
	return errStopped
}

// cutNow moves the pending changes into the backlog and reports whether the backlog is non-empty.
// Even if there were no changes to move, the backlog may be non-empty, because Apply may have just
// moved them.
func (r *Replica) cutNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cutChangeSet()
	_, ok := r.backlog.first()
	return ok
}

func (r *Replica) write(s changeSet) error {
	start := time.Now()
	if err := r.store.Flush(s.encode()); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	if r.opts.Events.Flushed != nil {
		r.opts.Events.Flushed(len(s.changes.Records), time.Since(start))
	}
	return nil
}

// Save flushes all applied entries and then streams a snapshot to w, verifying it as it is written.
// It may take seconds, but blocks no other operation. It returns an error from w or the store, or
// the cause of ctx.
func (r *Replica) Save(ctx context.Context, w io.Writer) (checkpoint.Head, error) {
	if err := r.flushAfterLog(ctx, r.AppliedIndex()); err != nil {
		return checkpoint.Head{}, err
	}
	s, err := r.store.Snapshot()
	if err != nil {
		return checkpoint.Head{}, fmt.Errorf("replica: save: %w", err)
	}
	head, err := checkpoint.Verify(&contextTeeReader{ctx, s, w})
	return head, errors.Join(err, s.Close())
}

// contextTeeReader is like io.TeeReader, but fails once ctx is done.
type contextTeeReader struct {
	ctx context.Context //nolint:containedctx // scoped to one call of Save
	src io.Reader
	dst io.Writer
}

// Read implements io.Reader.
func (t *contextTeeReader) Read(p []byte) (int, error) {
	if t.ctx.Err() != nil {
		return 0, context.Cause(t.ctx)
	}
	n, err := t.src.Read(p)
	if n > 0 {
		if _, writeErr := t.dst.Write(p[:n]); writeErr != nil {
			return 0, writeErr
		}
	}
	return n, err
}
