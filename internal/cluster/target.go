package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// target returns the member that a command names by its name or ID.
//
// A dead node and its replacement may have the same name. Only a reachable node can be promoted or
// become the leader, so those commands select it. A removal or demotion requires the ID: if it
// selected the dead node, repeating the command would affect the replacement.
func (n *Node) target(s raft.Status, o peers.Order) (raft.Peer, error) {
	var found, unnamed []raft.Peer
	var names []string
	for _, p := range s.Config.Peers() {
		name := n.nameOf(p.ID)
		switch {
		case p.ID.String() == o.Node:
			return p, nil
		case name == o.Node:
			found = append(found, p)
		case name == p.ID.String() && !n.reachable(s, p.ID):
			unnamed = append(unnamed, p)
		}
		names = append(names, name)
	}
	if len(found) == 0 {
		slices.Sort(names)
		return raft.Peer{}, fmt.Errorf("%w: %q is none of %s", peers.ErrNode, o.Node, strings.Join(names, ", "))
	}
	live := slices.DeleteFunc(slices.Clone(found), func(p raft.Peer) bool { return !n.reachable(s, p.ID) })
	switch {
	case len(live) != 1:
	case o.Kind == peers.OrderPromote || o.Kind == peers.OrderTransfer:
		found = live
	case !o.Force:
		// The name of a node that died before this process started is unknown, and may be this one.
		found = append(found, unnamed...)
	}
	if len(found) > 1 {
		return raft.Peer{}, fmt.Errorf("%w: %q may be %s: name it by its ID",
			peers.ErrNode, o.Node, n.describe(s, found))
	}
	return found[0], nil
}

// nameOf returns the name of a member from the directory or from gossip, or else its ID.
func (n *Node) nameOf(id raft.PeerID) string {
	name := n.Directory.Name(id)
	if name != id.String() {
		return name
	}
	if m, ok := n.gossipMember(id); ok {
		return m.Name
	}
	return name
}

// reachable reports whether a member has responded to this leader within the election timeout.
func (n *Node) reachable(s raft.Status, id raft.PeerID) bool {
	silent, known := silence(s, id)
	return known && silent < n.ElectionTimeout && !unacknowledged(s, id)
}

// unacknowledged reports whether another member has acknowledged no entry from this leader.
func unacknowledged(s raft.Status, id raft.PeerID) bool {
	noMatch := func(p raft.PeerStatus) bool { return p.ID == id && p.Match == 0 }
	return id != s.ID && slices.ContainsFunc(s.Peers, noMatch)
}

// describe lists members with the details that distinguish a dead node from its replacement.
func (n *Node) describe(s raft.Status, members []raft.Peer) string {
	var list []string
	for _, p := range members {
		state, role := "unreachable", "learner"
		if n.reachable(s, p.ID) {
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
