package cluster

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
)

// WallClock returns the median wall clock of the reachable nodes. Learners and joining nodes count,
// because a new or restored cluster has only one voter at first. Of two middle clocks it returns
// the earlier one, because tokens that were raised too far cannot be lowered again.
func (n *Node) WallClock(ctx context.Context) (time.Time, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return time.Time{}, err
	}
	others := peers.OtherNodes(n.Cluster, s.Config.Voters, s.Config.Learners, n.gossipMembers())
	median, err := peers.MedianClock(ctx, s.Config.Voters, others, n.memberInfo)
	return median.Low, err
}
