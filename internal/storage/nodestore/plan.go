package nodestore

import (
	"errors"
	"slices"

	"github.com/lockd/lockd/raft"
)

// Plan describes a new cluster that its initial nodes agree on by two-phase commit (Gray, "Notes on
// Data Base Operating Systems", 1978, section 5.8.3.3). Without this agreement, two partitions that
// each contain enough nodes would create two clusters.
//
// A node participates in one plan at a time and saves the plan before it responds, so two
// coordinators can never both obtain all the nodes they need. Until it commits, the coordinator may
// durably abort the plan, which releases all participants. As in any two-phase commit, participants
// block if the coordinator fails.
type Plan struct {
	Cluster     ClusterID   `json:"cluster"`
	Coordinator raft.PeerID `json:"founder"`
	Address     string      `json:"address"` // the coordinator's Raft address
	Voters      []raft.Peer `json:"voters"`
	// AbortedClusters lists earlier bootstraps that the same coordinator has aborted. A node that
	// is still prepared for one of them can accept this plan without querying the coordinator.
	AbortedClusters []ClusterID `json:"frees,omitempty"`
}

// SameBootstrap reports whether p and q are both non-nil and describe the same bootstrap.
func (p *Plan) SameBootstrap(q *Plan) bool {
	return p != nil && q != nil && p.Cluster == q.Cluster && p.Coordinator == q.Coordinator &&
		slices.Equal(p.Voters, q.Voters)
}

// Validate returns an error if p is malformed. Call it before saving a plan from another node.
func (p *Plan) Validate() error {
	addressTooLong := func(v raft.Peer) bool { return len(v.Address) > raft.MaxAddressBytes }
	if p.Cluster.IsZero() || p.Coordinator.IsZero() || len(p.Address) > raft.MaxAddressBytes || len(p.Voters) == 0 ||
		len(p.Voters) > raft.MaxVoters || slices.ContainsFunc(p.Voters, addressTooLong) ||
		len(p.AbortedClusters) > MaxAborted {
		return errors.New("malformed bootstrap plan")
	}
	return nil
}

// VoterAddresses returns the sorted addresses of the voters, for use in messages.
func (p *Plan) VoterAddresses() []string {
	var addrs []string
	for _, v := range p.Voters {
		addrs = append(addrs, v.Address)
	}
	slices.Sort(addrs)
	return addrs
}

// MaxAborted is the maximum length of [Plan.AbortedClusters]. A node that is prepared for a
// bootstrap that has dropped off the list must query the coordinator for its outcome.
const MaxAborted = 16
