package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// NoWait is the result of peers.OrderEndWait if there is no wait.
const NoWait = "there is no wait to end; the cluster grants locks"

// endWait executes peers.OrderEndWait on the leader.
func (n *Node) endWait(ctx context.Context, s raft.Status, o peers.Order) (string, error) {
	if o.Node != "" || o.Force {
		return "", fmt.Errorf("%s takes no node and cannot be forced", o.Kind)
	}
	ended, err := n.Leader.EndWait(ctx, s.Term)
	if _, ok := errors.AsType[*raft.NotLeaderError](err); ok {
		return "", ErrNotLeader
	}
	switch {
	case err != nil:
		return "", err
	case ended == 0:
		return NoWait, nil
	}
	n.Logger.Warn("the wait after the restore was ended early", slog.Duration("remaining", ended))
	return fmt.Sprintf("ended the wait %v early; the cluster grants locks", ended.Round(time.Second)), nil
}
