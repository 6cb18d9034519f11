package lockhistory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// confirmTimeout is how long a history query waits for the leader before it settles for the
// coverage that the node already has.
const confirmTimeout = 500 * time.Millisecond

// ErrOff is the error for a query that needs a durable history, if the node keeps none.
var ErrOff = errors.New("durable history is turned off on this node")

// refresh extends the coverage of the durable history to the present, and reports whether it
// succeeded. Without a leader, the coverage ends at the last contact with one. It must not be
// called within State.View.
func (s *Service) refresh(ctx context.Context) bool {
	return s.hasLeader.Load() && s.confirm(ctx, confirmTimeout) == nil
}

// Run keeps the coverage of the durable history current until ctx is done.
func (s *Service) Run(ctx context.Context) {
	if s.opts.Store == nil {
		return
	}
	ticker := time.NewTicker(historystore.ConfirmInterval)
	defer ticker.Stop()
	for {
		_ = s.confirm(ctx, historystore.ConfirmInterval) // a failure appears as a gap in the coverage
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// confirm notifies the durable history if this node is up to date.
func (s *Service) confirm(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	index, err := s.opts.ReadIndex(ctx)
	if err == nil {
		err = s.opts.State.Wait(ctx, index)
	}
	if err != nil {
		return fmt.Errorf("catch up with the leader: %w", err)
	}
	s.opts.Store.Confirm(uint64(index), start)
	return nil
}

// skipEntries moves the durable history to the current state, whose entries it has not received.
func (s *Service) skipEntries() {
	if s.opts.Store != nil {
		s.opts.State.View(func(t *locktable.Table) { s.opts.Store.SkipTo(positionOf(t)) })
	}
}

func positionOf(t *locktable.Table) historystore.Position {
	p := historystore.Position{Clock: t.Clock()}
	p.Incarnation, _ = t.Incarnation()
	p.Index, p.Term = t.Index()
	return p
}
