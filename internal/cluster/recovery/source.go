package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// source is the checkpoint and the log of the surviving node from which a cluster is recovered.
type source struct {
	store       checkpoint.Store
	log         raft.Storage
	meta        raft.SnapshotMeta // position and configuration of the checkpoint
	end         raft.Position     // position of the last log entry
	highestTerm raft.Term
	config      raft.Config // configuration in effect at end
}

// openSource reads and verifies the checkpoint and the log. It fails if a checksum is wrong or the
// log does not continue from the checkpoint.
func openSource(nodeStore nodestore.Store, id nodestore.Identity, log *slog.Logger) (_ *source, err error) {
	s := &source{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.store, err = nodeStore.OpenCheckpoint(nodestore.Identity{}, log); err != nil {
		return nil, err
	}
	if err := s.store.Load(func(checkpoint.Record) error { return nil }); err != nil {
		return nil, err
	}
	if s.log, err = nodeStore.OpenLog(id); err != nil {
		return nil, err
	}
	state, err := s.log.Load()
	if err != nil {
		return nil, err
	}
	s.meta, s.highestTerm = s.store.Head().SnapshotMeta, state.Hard.Term
	return s, s.findEnd(state)
}

// findEnd checks that the log continues from the checkpoint, and sets s.end and s.config.
func (s *source) findEnd(state raft.State) error {
	s.end, s.config = s.meta.Position, s.meta.Config
	lastTerm := state.Base.Term
	termAtCheckpoint := state.Base.Term // the log's term at the checkpoint's index
	for _, run := range state.Runs {
		lastTerm = run.Term
		if run.First <= s.meta.Index {
			termAtCheckpoint = run.Term
		}
	}
	continues := s.meta.Index >= state.Base.Index && s.meta.Index <= state.Last && termAtCheckpoint == s.meta.Term
	switch {
	case continues:
	case s.meta.Installed && s.meta.Index >= state.Base.Index:
		return nil // a snapshot from the leader supersedes the log
	default:
		return fmt.Errorf("checkpoint at index %d, term %d does not match the log, which has entries %d to %d",
			s.meta.Index, s.meta.Term, state.Base.Index+1, state.Last)
	}
	s.end = raft.Position{Index: state.Last, Term: lastTerm}
	if state.Base.Config.Index > s.config.Index {
		s.config = state.Base.Config
	}
	if n := len(state.Configs); n > 0 && state.Configs[n-1].Index() > s.config.Index {
		config, err := raft.DecodeConfig(state.Configs[n-1].Index(), state.Configs[n-1].Data())
		if err != nil {
			return err
		}
		s.config = config
	}
	return nil
}

func (s *source) close() (err error) {
	if s.log != nil {
		err = s.log.Close()
	}
	if s.store != nil {
		err = errors.Join(err, s.store.Close())
	}
	return err
}

// copyTo copies the checkpoint to dst.
func (s *source) copyTo(ctx context.Context, dst nodestore.Store, log *slog.Logger) (err error) {
	snapshot, err := s.store.Snapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	store, err := dst.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	discard := func(checkpoint.Record) error { return nil }
	if err := store.Load(discard); err != nil {
		return err
	}
	staged, err := store.Restore(snapshot.Mark(),
		&progressReader{src: snapshot, ctxErr: func() error { return context.Cause(ctx) }})
	if err != nil {
		return err
	}
	if err = staged.Load(discard); err == nil {
		err = staged.Commit()
	}
	if err != nil {
		staged.Discard()
	}
	return err
}

// applyBatchBytes is the approximate amount of log data that is read at a time.
const applyBatchBytes = 1 << 20

// apply applies the remaining log entries to the copy of the checkpoint in dst, and summarizes the
// result. It works on a copy because the entries may never have been committed.
func (s *source) apply(ctx context.Context, dst nodestore.Store, log *slog.Logger) (
	info nodetypes.SnapshotInfo, err error,
) {
	err = withState(dst, log, func(state *replica.Replica, store checkpoint.Store) error {
		runCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
		defer stop()
		runErr := make(chan error, 1)
		go func() { runErr <- state.Run(runCtx) }()
		err := s.replay(ctx, state)
		stop()
		if err = errors.Join(err, <-runErr); err != nil {
			return err
		}
		if pos := store.Head().Position; pos != s.end {
			return fmt.Errorf("state ends at index %d, term %d, but the log ends at index %d, term %d",
				pos.Index, pos.Term, s.end.Index, s.end.Term)
		}
		state.View(func(t *locktable.Table) { setFromTable(&info, t) })
		return nil
	})
	return info, err
}

// replay applies the entries after the checkpoint.
func (s *source) replay(ctx context.Context, state *replica.Replica) error {
	config := s.meta.Config
	for next := s.meta.Index + 1; next <= s.end.Index; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		entries, err := s.log.Read(next, s.end.Index, applyBatchBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Kind() != raft.KindConfig {
				continue
			}
			if config, err = raft.DecodeConfig(e.Index(), e.Data()); err != nil {
				return err
			}
		}
		state.Apply(raft.Batch{Entries: entries, Results: make([]any, len(entries)), Config: config})
		last := entries[len(entries)-1].Index()
		if state.AppliedIndex() < last {
			// Replica.Run returns the cause.
			return fmt.Errorf("cannot apply log entry %d", state.AppliedIndex()+1)
		}
		next = last + 1
	}
	return nil
}
