package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
)

// KeyRecipients returns the members that must take part in a rotation of the gossip keys. It
// returns an error on a removed node.
//
// A former member that still gossips does not receive the new key, so the rotation eventually
// excludes it from gossip. A new member looks like a former one if this node's configuration is
// stale. Before it leaves out any node, KeyRecipients therefore confirms the configuration with the
// leader.
func (n *Node) KeyRecipients(ctx context.Context) ([]membership.Peer, error) {
	if err := n.Removal(); err != nil {
		return nil, err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	isFormerMember := func(m membership.Member) bool {
		return m.Status == membership.Alive && m.Cluster == n.Cluster && !m.Joining &&
			!s.Config.Contains(peers.RaftID(m.Peer))
	}
	if len(s.Config.Peers()) > 0 && slices.ContainsFunc(n.gossipMembers(), isFormerMember) {
		ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
		defer cancel()
		if _, err := n.Raft.Read(ctx); err != nil {
			return nil, fmt.Errorf("confirm the members with the leader: %w", err)
		}
		if s, _, err = n.Raft.Status(ctx); err != nil {
			return nil, err
		}
	}
	var recipients []membership.Peer
	for _, p := range s.Config.Peers() {
		recipients = append(recipients, membership.Peer{Node: uint64(p.ID.Node), Incarnation: p.ID.Incarnation})
	}
	return recipients, nil
}
