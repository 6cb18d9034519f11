package cluster

import (
	"fmt"
	"slices"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// displaced returns the unreachable voter that must become a learner when learner p is promoted, or
// the zero Peer if there is none. It returns an error if p is unreachable itself.
//
// A fourth voter next to a dead one raises the quorum from two to three, so the failure of the new
// node would stop a cluster that survived it before. The new voter therefore takes the dead one's
// seat if the quorum would grow, or if the dead one has the same name or address.
func (n *Node) displaced(s raft.Status, p raft.Peer) (raft.Peer, error) {
	var down []raft.Peer
	for _, member := range append(slices.Clone(s.Config.Voters), p) {
		silent, _ := silence(s, member.ID)
		switch {
		case n.reachable(s, member.ID):
		case silent < n.ElectionTimeout: // a new leader cannot distinguish slow from dead yet
			return raft.Peer{}, errUnheard
		case member.ID == p.ID:
			return raft.Peer{}, fmt.Errorf("%w sooner: %s is unreachable, and promoting it would lower fault tolerance",
				membership.ErrQuorum, n.nameOf(p.ID))
		default:
			down = append(down, member)
		}
	}
	for _, voter := range down {
		if voter.Address == p.Address || n.nameOf(voter.ID) == n.nameOf(p.ID) {
			return voter, nil
		}
	}
	if voters := len(s.Config.Voters); len(down) > 0 && membership.Majority(voters+1) > membership.Majority(voters) {
		return down[0], nil
	}
	return raft.Peer{}, nil
}

// toleranceWarning returns a sentence for the result of a change that lowers the number of voters
// that may fail. It returns "" for any other change.
func (n *Node) toleranceWarning(s raft.Status, next raft.Config) string {
	before, after := membership.Margin(n.voters(s, s.Config.Voters)), membership.Margin(n.voters(s, next.Voters))
	if after >= before {
		return ""
	}
	return fmt.Sprintf(". Warning: fault tolerance dropped from %d to %d", before, max(after, 0))
}
