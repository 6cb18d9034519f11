package peers

import (
	"context"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// Location is a member's response to Request.Locate. It directs a new node to the leader.
type Location struct {
	ClusterName string `json:"cluster_name"`
	// Leader is the Raft address of the leader, or empty if the member has no leader.
	Leader string `json:"leader,omitempty"`
	// IsLeader reports whether the member itself is the leader.
	IsLeader bool `json:"leads,omitempty"`
	// Members lists the voters and learners in the member's configuration.
	Members []raft.PeerID `json:"members,omitempty"`
	// Gossip is the member's gossip address, or empty if it has none.
	Gossip string `json:"gossip,omitempty"`
	// Encrypted reports whether the member has a gossip key. A leader that has one admits only
	// nodes with the same key.
	Encrypted bool `json:"encrypted,omitempty"`
}

// JoinGossip makes g join the gossip pool of the member that reported l.
func (l *Location) JoinGossip(ctx context.Context, g *membership.Gossip) error {
	seed, err := membership.ParseSeed(l.Gossip)
	if err != nil {
		return err
	}
	return g.Join(ctx, seed)
}
