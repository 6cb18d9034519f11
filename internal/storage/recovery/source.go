package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
)

// source is the state and the log of a surviving node, from which a cluster is recovered.
type source struct {
	store  checkpoint.Store
	log    raft.Storage
	mark   raft.Mark     // of the store
	end    raft.Position // the last entry of the log
	heard  raft.Term
	config raft.Config // in force at the end
}

// openSource reads the whole checkpoint and the log. It fails if a checksum is wrong or the log
// does not continue the checkpoint.
func openSource(from nodestore.Store, id nodestore.Identity, log *slog.Logger) (_ *source, err error) {
	s := &source{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.store, err = from.OpenCheckpoint(nodestore.Identity{}, log); err != nil {
		return nil, err
	}
	if err := s.store.Load(func(checkpoint.Record) error { return nil }); err != nil {
		return nil, err
	}
	if s.log, err = from.OpenLog(id); err != nil {
		return nil, err
	}
	state, err := s.log.Load()
	if err != nil {
		return nil, err
	}
	s.mark, s.heard = s.store.Head().Mark, state.Hard.Term
	return s, s.join(state)
}

// join finds where the log continues the checkpoint.
func (s *source) join(state raft.State) error {
	s.end, s.config = s.mark.Position, s.mark.Config
	term := state.Base.Term
	at := state.Base.Term // at the entry of the mark
	for _, run := range state.Runs {
		if term = run.Term; run.First <= s.mark.Index {
			at = run.Term
		}
	}
	continues := s.mark.Index >= state.Base.Index && s.mark.Index <= state.Last && at == s.mark.Term
	switch {
	case continues:
	case s.mark.Installed && s.mark.Index >= state.Base.Index:
		return nil // a leader's snapshot, with no entry after it
	default:
		return fmt.Errorf("the saved state ends with entry %d of term %d, and the log, of entries %d to %d, does not go on from there",
			s.mark.Index, s.mark.Term, state.Base.Index+1, state.Last)
	}
	s.end = raft.Position{Index: state.Last, Term: term}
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

// copyTo copies the checkpoint into another nodestore.Store.
func (s *source) copyTo(ctx context.Context, to nodestore.Store, log *slog.Logger) (err error) {
	snapshot, err := s.store.Snapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	store, err := to.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	nothing := func(checkpoint.Record) error { return nil }
	if err := store.Load(nothing); err != nil {
		return err
	}
	staged, err := store.Restore(snapshot.Mark(), &watched{from: snapshot, ended: func() error { return context.Cause(ctx) }})
	if err != nil {
		return err
	}
	if err = staged.Load(nothing); err == nil {
		err = staged.Commit()
	}
	if err != nil {
		staged.Discard()
	}
	return err
}

// applyBytes is about how much of a log is read at once.
const applyBytes = 1 << 20

// apply applies the rest of the log to a copy of the checkpoint, and returns a summary of the
// result. The original must not receive entries that may never have been committed.
func (s *source) apply(ctx context.Context, to nodestore.Store, log *slog.Logger) (info SnapshotInfo, err error) {
	err = withState(to, log, func(state *replica.Replica, store checkpoint.Store) error {
		writing, stop := context.WithCancel(context.WithoutCancel(ctx))
		defer stop()
		ended := make(chan error, 1)
		go func() { ended <- state.Run(writing) }()
		err := s.replay(ctx, state)
		stop()
		if err = errors.Join(err, <-ended); err != nil {
			return err
		}
		if at := store.Head().Position; at != s.end {
			return fmt.Errorf("the state ends at entry %d of term %d, but the log ends at entry %d of term %d",
				at.Index, at.Term, s.end.Index, s.end.Term)
		}
		state.View(info.describe)
		return nil
	})
	return info, err
}

// replay applies the entries after the checkpoint.
func (s *source) replay(ctx context.Context, state *replica.Replica) error {
	config := s.mark.Config
	for next := s.mark.Index + 1; next <= s.end.Index; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		entries, err := s.log.Read(next, s.end.Index, applyBytes)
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
			return fmt.Errorf("entry %d cannot be applied", state.AppliedIndex()+1) // why, the state's Run tells
		}
		next = last + 1
	}
	return nil
}
