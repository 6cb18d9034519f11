package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
)

// historyConfirmTimeout is how long a history query waits for the leader before it settles for the
// coverage that the node already has.
const historyConfirmTimeout = 500 * time.Millisecond

// errHistoryOff is the error for a query that needs a durable history, if the node keeps none.
var errHistoryOff = errors.New("durable history is turned off on this node")

// refreshHistory extends the coverage of the durable history to the present. Without a leader, the
// coverage ends at the last contact with one. It must not be called within State.View.
func (s *Server) refreshHistory(ctx context.Context) {
	s.mu.Lock()
	hasLeader := !s.leader.IsZero()
	s.mu.Unlock()
	if hasLeader {
		_ = s.confirmHistory(ctx, historyConfirmTimeout) // a failure appears as a gap in the coverage
	}
}

// confirmHistoryPeriodically keeps the coverage of the durable history current until ctx is done.
func (s *Server) confirmHistoryPeriodically(ctx context.Context) {
	ticker := time.NewTicker(historystore.ConfirmInterval)
	defer ticker.Stop()
	for {
		_ = s.confirmHistory(ctx, historystore.ConfirmInterval) // a failure appears as a gap in the coverage
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// confirmHistory notifies the durable history if this node is up to date.
func (s *Server) confirmHistory(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	index, err := s.opts.Raft.Read(ctx)
	if err == nil {
		err = s.opts.State.Wait(ctx, index)
	}
	if err != nil {
		return fmt.Errorf("catch up with the leader: %w", err)
	}
	s.opts.History.Confirm(uint64(index), start)
	return nil
}

// skipHistory moves the durable history to the current state, whose entries it has not received.
func (s *Server) skipHistory() {
	if s.opts.History != nil {
		s.opts.State.View(func(t *locktable.Table) { s.opts.History.SkipTo(historyPosition(t)) })
	}
}

func historyPosition(t *locktable.Table) historystore.Position {
	p := historystore.Position{Clock: t.Clock()}
	p.Incarnation, _ = t.Incarnation()
	p.Index, p.Term = t.Index()
	return p
}
