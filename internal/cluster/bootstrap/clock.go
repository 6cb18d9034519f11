package bootstrap

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// creationTime returns the time from which the tokens of a new cluster start. That is this node's
// clock, unless the other nodes outvote it. The leader can correct a slow clock later, but tokens
// from a fast one would stay above the tokens of a cluster that replaces this one.
func (b *bootstrap) creationTime(ctx context.Context, p *raftPort, voters []raft.Peer) time.Time {
	var others []raft.Peer
	if b.gossip != nil {
		others = peers.OtherNodes(b.identity.Cluster(), voters, nil, b.gossip.Members())
	}
	median, err := peers.MedianClock(ctx, voters, others, func(ctx context.Context, node raft.Peer) *peers.NodeInfo {
		if node.ID == b.identity.Peer() {
			return &peers.NodeInfo{Wall: time.Now()}
		}
		resp, _ := peers.Call(ctx, p.transport, node.Address, peers.Request{Info: true}) // Info is nil on error
		return resp.Info
	})
	switch now := time.Now(); {
	case err == nil && now.Before(median.Low):
		return median.Low
	case err == nil && now.After(median.High):
		return median.High
	default:
		return now
	}
}
