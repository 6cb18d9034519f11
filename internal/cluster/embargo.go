package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// NoWaitResult is the result of [nodetypes.CommandEndWait] if there is no embargo to end. An
// embargo is the period after a restore or recovery during which the cluster grants no locks. The
// CLI and its messages call the embargo "the wait".
const NoWaitResult = "there is no wait to end; the cluster grants locks"

// endWait ends the embargo. It executes [nodetypes.CommandEndWait] on the leader.
func (n *Node) endWait(ctx context.Context, s raft.Status, cmd nodetypes.ClusterCommand) (string, error) {
	if cmd.Node != "" || cmd.Force {
		return "", fmt.Errorf("the %s command does not accept a node or the force option", cmd.Kind)
	}
	// The first tokens come from the clocks, and the slower of two could put them below the old ones.
	median, err := n.medianClock(ctx, s.Config)
	if err = cmp.Or(err, median.CheckTie()); err != nil {
		return "", fmt.Errorf("cannot choose the first fencing token: %w", err)
	}
	remaining, err := n.Leader.EndWait(ctx, s.Term)
	if _, ok := errors.AsType[*raft.NotLeaderError](err); ok {
		return "", ErrNotLeader
	}
	switch {
	case err != nil:
		return "", err
	case remaining == 0:
		return NoWaitResult, nil
	}
	n.Logger.Warn("ended the post-restore wait early", slog.Duration("remaining", remaining))
	return fmt.Sprintf("ended the wait %v early; the cluster grants locks", remaining.Round(time.Second)), nil
}
