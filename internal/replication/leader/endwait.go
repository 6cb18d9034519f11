package leader

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// EndWait ends the wait after a restore or recovery, and returns when this node has applied the
// change. It returns the remaining wait that it ended, which is zero if there was none. The node
// must be the leader of term. After an error that wraps raft.ErrUnknown, the wait may have ended.
func (l *Leader) EndWait(ctx context.Context, term raft.Term) (ended time.Duration, err error) {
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
	l.opts.State.View(func(t *locktable.Table) { ended, err = t.EmbargoLeft(), CheckEndWait(t) })
	if ended == 0 || err != nil {
		return 0, err
	}
	return ended, (&leadership{Leader: l, core: core}).propose(ctx, &locktable.EndEmbargo{Term: uint64(term)})
}

// CheckEndWait returns an error if there is a wait that the cluster version cannot end. Older
// releases cannot decode the command, so it must not enter their log.
func CheckEndWait(t *locktable.Table) error {
	if needs := locktable.RequiredVersion(&locktable.EndEmbargo{}); t.EmbargoLeft() > 0 && t.Version() < needs {
		return fmt.Errorf("ending the wait requires cluster version %d, and the cluster has version %d: "+
			"upgrade all nodes, or restore a snapshot with --no-wait", needs, t.Version())
	}
	return nil
}
