package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// checkRules returns an error if a new node, which has reported info, has no access rules although
// the cluster has them. Such a node would serve the whole state to any caller.
//
// The other voters count too, because the leader may be the last to restart while rules are added.
func (n *Node) checkRules(ctx context.Context, s raft.Status, info *peers.NodeInfo) error {
	if info.HasRules() {
		return nil
	}
	voters := n.reachableVoters(s)
	infos := n.pollMembers(ctx, voters)
	i := slices.IndexFunc(voters, func(v raft.Peer) bool { return infos[v.ID].HasRules() })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%s has access rules, but the new node has none: start it with the same --access-file",
		n.displayName(voters[i].ID))
}

// reachableVoters returns the voters that respond to this leader, including the leader itself.
func (n *Node) reachableVoters(s raft.Status) []raft.Peer {
	return slices.DeleteFunc(slices.Clone(s.Config.Voters), func(p raft.Peer) bool { return !n.isReachable(s, p.ID) })
}
