package leader

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft"
)

// EndWait ends the embargo, which is the period after a restore or recovery during which the
// cluster grants no locks. It returns when this node has applied the change. The result is the time
// that the embargo had left, or zero if there was no embargo. The token counter is raised first.
//
// The node must be the leader of term. After an error that wraps raft.ErrUnknown, the embargo may
// or may not have ended.
func (l *Leader) EndWait(ctx context.Context, term raft.Term) (remaining time.Duration, err error) {
	if _, err := l.opts.Raft.Read(ctx); err != nil { // a new leader must first apply the earlier entries
		return 0, err
	}
	l.mu.Lock()
	core := l.core
	isLeader := core != nil && core.Term() == term && core.Serving()
	l.mu.Unlock()
	if !isLeader {
		return 0, &raft.NotLeaderError{Leader: l.otherLeader()}
	}
	l.opts.State.View(func(t *locktable.Table) { remaining = t.EmbargoLeft() })
	if remaining == 0 {
		return 0, nil
	}
	l.mu.Lock()
	l.tokens.raisedIn = nil // propose waits for a new raise
	l.mu.Unlock()
	return remaining, (&leadership{Leader: l, core: core}).propose(ctx, &locktable.EndEmbargo{Term: uint64(term)})
}
