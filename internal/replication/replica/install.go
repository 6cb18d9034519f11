package replica

import (
	"fmt"
	"io"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// installation is a snapshot from another node that is staged and ready to commit.
type installation struct {
	replica *Replica
	staged  checkpoint.Staged
	table   *locktable.Table
	head    checkpoint.Head
}

// Restore implements raft.StateMachine.
func (r *Replica) Restore(meta raft.SnapshotMeta, src io.Reader) (raft.Installation, error) {
	staged, err := r.store.Restore(meta, src)
	if err != nil {
		return nil, fmt.Errorf("replica: %w", err)
	}
	table, head, err := load(staged)
	if err != nil {
		staged.Discard()
		return nil, fmt.Errorf("replica: load a snapshot: %w", err)
	}
	return &installation{r, staged, table, head}, nil
}

// Commit implements raft.Installation. It discards the backlog, which belongs to the state being
// replaced.
func (i *installation) Commit() error {
	r := i.replica
	r.flushSem <- struct{}{}
	defer func() { <-r.flushSem }()
	r.backlog.clear()
	if err := i.staged.Commit(); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	r.mu.Lock()
	r.table = i.table
	r.meta = i.head.SnapshotMeta
	r.lastCutIndex = i.head.Index
	r.started = true
	r.mu.Unlock()
	if r.opts.Installed != nil {
		r.opts.Installed()
	}
	// Wake the waiters only after Options.Installed has returned, so that its consumers have
	// resynchronized by the time that Wait returns.
	r.waiters.advance(i.head.Index)
	return nil
}

// Discard implements raft.Installation.
func (i *installation) Discard() { i.staged.Discard() }

// Bootstrap makes the current state the initial state of a cluster. For a new cluster, that state
// is empty.
//
// It applies cmd as one more entry, in a new term, and makes it durable without a log. The entry
// sets both the cluster's new incarnation and its configuration, which contains no member of an
// older cluster. Both are therefore part of the state that every other node receives, and are set
// before any lock can be granted. The log must start at the returned snapshot metadata.
//
// The entry also raises the cluster version, so that the cluster serves clients from the start.
// Version 1 can ignore that, in which case the leader raises the version.
//
// Call Bootstrap immediately after Open. After an error, either the state is unchanged or the
// Replica is unusable.
func (r *Replica) Bootstrap(config raft.Config, cmd *locktable.Incarnate) (raft.SnapshotMeta, error) {
	meta, err := r.bootstrap(config, cmd)
	if err != nil {
		return raft.SnapshotMeta{}, fmt.Errorf("replica: bootstrap: %w", err)
	}
	r.waiters.advance(meta.Index)
	if r.backups == nil {
		return meta, nil
	}
	backup, err := r.backups.Backup(nil)
	if err != nil {
		return raft.SnapshotMeta{}, fmt.Errorf("replica: bootstrap: %w", err)
	}
	r.recordBackup(backup)
	return meta, nil
}

func (r *Replica) bootstrap(config raft.Config, cmd *locktable.Incarnate) (raft.SnapshotMeta, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	meta := raft.SnapshotMeta{
		Index: r.meta.Index + 1, Term: r.meta.Term + 1,
		Config: cloneConfig(config),
	}
	meta.Config.Index = meta.Index
	applied, err := r.table.Apply(uint64(meta.Index), uint64(meta.Term), locktable.Encode(cmd))
	switch {
	case err != nil:
		return raft.SnapshotMeta{}, err
	case applied.Reply.Code != locktable.OK:
		return raft.SnapshotMeta{}, fmt.Errorf("start incarnation with token %d: %v", cmd.Seed, applied.Reply.Code)
	}
	r.table.RaiseToMinVersion()
	if err := r.write(changeSet{meta: meta, changes: r.table.Cut()}); err != nil {
		return raft.SnapshotMeta{}, err
	}
	r.meta, r.lastCutIndex = meta, meta.Index
	return meta, nil
}
