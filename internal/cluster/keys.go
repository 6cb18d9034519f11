package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
)

// ErrRotationOnNonMember is the error of a key rotation on a node outside the cluster. Such a node
// cannot distinguish members from removed nodes.
var ErrRotationOnNonMember = errors.New("this node is not a member of the cluster: rotate the keys on a member")

// KeyRecipients returns the members that take part in a rotation of the gossip keys. It returns an
// error on a node that is not a member.
//
// A former member that still gossips does not receive the new key, so the rotation eventually
// excludes it from gossip. This node's configuration may be stale, so KeyRecipients first confirms
// it with the leader.
func (n *Node) KeyRecipients(ctx context.Context) ([]membership.Peer, error) {
	if err := n.Removal(); err != nil {
		return nil, err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	if len(s.Config.Peers()) == 0 {
		return nil, ErrRotationOnNonMember
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	if _, err := n.Raft.Read(ctx); err != nil {
		return nil, fmt.Errorf("%w: confirm the members with the leader: %w", membership.ErrMembersMissing, err)
	}
	if s, _, err = n.Raft.Status(ctx); err != nil {
		return nil, err
	}
	// The outgoing voters are left out, because a removal can return while the configuration is
	// still joint.
	var recipients []membership.Peer
	includesSelf := false
	for _, p := range slices.Concat(s.Config.Voters, s.Config.Learners) {
		recipients = append(recipients, membership.Peer{Node: uint64(p.ID.Node), Incarnation: p.ID.Incarnation})
		includesSelf = includesSelf || p.ID == n.Self
	}
	if !includesSelf {
		return nil, ErrRotationOnNonMember
	}
	return recipients, nil
}
