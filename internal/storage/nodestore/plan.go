package nodestore

import (
	"errors"
	"slices"

	"github.com/lockd/lockd/raft"
)

// Plan is what the nodes of a new cluster agree on by two-phase commit (Gray: Notes on data base operating systems, 1978,
// section 5.8.3.3). A node takes part in one at a time, so that two coordinators never both get all the nodes they need. It saves that
// before it answers. Until the coordinator has committed it may abort, durably, which frees all participants. The flaw of two-phase
// commit stays: participants wait for a coordinator that is gone. Without the agreement, if each node created a cluster with those that it sees,
// two halves that see enough nodes each would create two.
type Plan struct {
	Cluster     ClusterID   `json:"cluster"`
	Coordinator raft.PeerID `json:"founder"`
	Address     string      `json:"address"` // of the coordinator's Raft port
	Voters      []raft.Peer `json:"voters"`
	// Aborted are earlier bootstraps of the same coordinator. A participant of one of them need not ask whether it is still active.
	Aborted []ClusterID `json:"frees,omitempty"`
}

// Same reports whether two plans are of one bootstrap.
func (p *Plan) Same(q *Plan) bool {
	return p != nil && q != nil && p.Cluster == q.Cluster && p.Coordinator == q.Coordinator && slices.Equal(p.Voters, q.Voters)
}

// Check refuses what no coordinator sends: it would be saved.
func (p *Plan) Check() error {
	long := func(v raft.Peer) bool { return len(v.Address) > raft.MaxAddressBytes }
	if p.Cluster.IsZero() || p.Coordinator.IsZero() || len(p.Address) > raft.MaxAddressBytes || len(p.Voters) == 0 ||
		len(p.Voters) > raft.MaxVoters || slices.ContainsFunc(p.Voters, long) || len(p.Aborted) > MaxAborted {
		return errors.New("the plan of the bootstrap is malformed")
	}
	return nil
}

// Names returns the addresses of the voters, for messages.
func (p *Plan) Names() []string {
	var list []string
	for _, v := range p.Voters {
		list = append(list, v.Address)
	}
	slices.Sort(list)
	return list
}

// MaxAborted bounds the aborted bootstraps that are remembered. A participant of an older one asks whether it is still active.
const MaxAborted = 16
