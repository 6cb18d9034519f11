package cluster

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// WallClock returns the median wall clock of the reachable nodes. Learners and joining nodes count,
// because a new or restored cluster has only one voter at first. Of two middle clocks it returns
// the earlier one, because tokens that were raised too far cannot be lowered again.
func (n *Node) WallClock(ctx context.Context) (time.Time, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return time.Time{}, err
	}
	median, err := n.medianClock(ctx, s.Config)
	return median.Low, err
}

func (n *Node) medianClock(ctx context.Context, c raft.Config) (peers.Median, error) {
	others := peers.OtherNodes(n.Cluster, c.Voters, c.Learners, n.gossipMembers())
	return peers.MedianClock(ctx, c.Voters, others, n.memberInfo)
}
