package cluster

import (
	"fmt"
	"slices"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// voterToDisplace returns the unreachable voter that must be demoted when learner p is promoted, or
// the zero Peer if there is none. It returns an error if p itself is unreachable.
//
// Adding a fourth voter while one of three is dead raises the quorum from two to three, so a
// failure of the new voter would stop the cluster. The new voter therefore replaces the dead one if
// the quorum would grow, or if the dead voter has the same name or address.
func (n *Node) voterToDisplace(s raft.Status, p raft.Peer) (raft.Peer, error) {
	var unreachableVoters []raft.Peer
	for _, member := range append(slices.Clone(s.Config.Voters), p) {
		elapsed, _ := sinceLastContact(s, member.ID)
		switch {
		case n.isReachable(s, member.ID):
		// A new leader cannot distinguish a slow member from a dead one yet.
		case elapsed < n.ElectionTimeout:
			return raft.Peer{}, errVoterPending
		case member.ID == p.ID:
			return raft.Peer{}, fmt.Errorf(
				"%w more easily: %s is unreachable, and promoting it would lower fault tolerance",
				membership.ErrQuorum, n.displayName(p.ID))
		default:
			unreachableVoters = append(unreachableVoters, member)
		}
	}
	for _, voter := range unreachableVoters {
		if voter.Address == p.Address || n.displayName(voter.ID) == n.displayName(p.ID) {
			return voter, nil
		}
	}
	voters := len(s.Config.Voters)
	if len(unreachableVoters) > 0 && membership.Majority(voters+1) > membership.Majority(voters) {
		return unreachableVoters[0], nil
	}
	return raft.Peer{}, nil
}

// toleranceWarning returns a warning to append to a command's result if the change lowers the
// number of voter failures that the cluster tolerates. Otherwise it returns "".
func (n *Node) toleranceWarning(s raft.Status, next raft.Config) string {
	oldTolerance := membership.Margin(n.voterHealth(s, s.Config.Voters))
	newTolerance := membership.Margin(n.voterHealth(s, next.Voters))
	if newTolerance >= oldTolerance {
		return ""
	}
	return fmt.Sprintf(". Warning: fault tolerance dropped from %d to %d", oldTolerance, max(newTolerance, 0))
}
