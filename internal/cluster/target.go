package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// resolveTarget returns the member that a command identifies by name or ID.
//
// A dead node and its replacement may have the same name. Only a reachable node can be promoted or
// become the leader, so promotions and transfers select the reachable node. A removal or demotion
// requires the ID in that case. If the name selected the dead node, a retry of the same command
// would select the replacement.
func (n *Node) resolveTarget(s raft.Status, cmd nodetypes.ClusterCommand) (raft.Peer, error) {
	var matches, unnamedPeers []raft.Peer
	var names []string
	for _, p := range s.Config.Peers() {
		name := n.displayName(p.ID)
		switch {
		case p.ID.String() == cmd.Node:
			return p, nil
		case name == cmd.Node:
			matches = append(matches, p)
		case name == p.ID.String() && !n.isReachable(s, p.ID):
			unnamedPeers = append(unnamedPeers, p)
		}
		names = append(names, name)
	}
	if len(matches) == 0 {
		slices.Sort(names)
		return raft.Peer{}, fmt.Errorf("%w: %q (members are %s)", peers.ErrNode, cmd.Node, strings.Join(names, ", "))
	}
	isUnreachable := func(p raft.Peer) bool { return !n.isReachable(s, p.ID) }
	reachableMatches := slices.DeleteFunc(slices.Clone(matches), isUnreachable)
	switch {
	case len(reachableMatches) != 1:
	case cmd.Kind == nodetypes.CommandPromote || cmd.Kind == nodetypes.CommandTransfer:
		matches = reachableMatches
	case !cmd.Force:
		// A node that died before this process started has no known name, so it may be the intended
		// target. Count such nodes as matches, which makes the name ambiguous.
		matches = append(matches, unnamedPeers...)
	}
	if len(matches) > 1 {
		return raft.Peer{}, fmt.Errorf("%w: %q is ambiguous and may be %s; specify the node by its ID",
			peers.ErrNode, cmd.Node, n.describeMembers(s, matches))
	}
	return matches[0], nil
}

// displayName returns the name of a member from the directory or from gossip, or its ID if the name
// is unknown.
func (n *Node) displayName(id raft.PeerID) string {
	name := n.Directory.Name(id)
	if name != id.String() {
		return name
	}
	if m, ok := n.gossipMember(id); ok {
		return m.Name
	}
	return name
}

// isReachable reports whether a member has responded to this leader within the election timeout.
func (n *Node) isReachable(s raft.Status, id raft.PeerID) bool {
	elapsed, ok := sinceLastContact(s, id)
	return ok && elapsed < n.ElectionTimeout && !hasNeverAcked(s, id)
}

// hasNeverAcked reports whether id is another member that has not acknowledged any entry from this
// leader.
func hasNeverAcked(s raft.Status, id raft.PeerID) bool {
	noMatch := func(p raft.PeerStatus) bool { return p.ID == id && p.Match == 0 }
	return id != s.ID && slices.ContainsFunc(s.Peers, noMatch)
}

// describeMembers lists members with the details that distinguish a dead node from its replacement.
func (n *Node) describeMembers(s raft.Status, members []raft.Peer) string {
	var list []string
	for _, p := range members {
		state, role := "unreachable", "learner"
		if n.isReachable(s, p.ID) {
			state = "healthy"
		}
		if s.Config.IsVoter(p.ID) {
			role = "voter"
		}
		list = append(list, fmt.Sprintf("%v (%s %s at %s)", p.ID, state, role, p.Address))
	}
	slices.Sort(list)
	return strings.Join(list, " or ")
}
