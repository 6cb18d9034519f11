package bootstrap

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func newTestParticipant(t *testing.T) (*Participant, raft.PeerID) {
	t.Helper()
	id := nodestore.NewIdentity(nodestore.IdentityConfig{Name: "n1", ClusterName: "c", Joins: true})
	return NewParticipant(&nodestore.Memory{}, &id, nil, nil), id.Peer()
}

func newPlan(coordinator raft.PeerID, c byte) *nodestore.Plan {
	return &nodestore.Plan{
		Cluster:     nodestore.ClusterID{c},
		Coordinator: coordinator,
		Address:     "a:1",
		Voters:      []raft.Peer{{ID: coordinator, Address: "a:1"}},
	}
}

// TestOnlyCoordinatorReportsOutcome checks that a different node at the coordinator's address
// cannot make the participants abandon a bootstrap by reporting it as aborted.
func TestOnlyCoordinatorReportsOutcome(t *testing.T) {
	p, self := newTestParticipant(t)
	plan := newPlan(self, 1)
	if err := p.prepare(tcp.Caller{ID: self}, plan); err != nil {
		t.Fatal(err)
	}
	if active, err := p.isActive(self, plan.Cluster); err != nil || !active {
		t.Errorf("isActive(own plan) = %v, %v; want true, nil", active, err)
	}
	if active, err := p.isActive(self, nodestore.ClusterID{2}); err != nil || active {
		t.Errorf("isActive(aborted plan) = %v, %v; want false, nil", active, err)
	}
	if _, err := p.isActive(raft.PeerID{Node: 7, Incarnation: 7}, plan.Cluster); err == nil {
		t.Error("isActive succeeded for another coordinator, want an error")
	}
}

// TestPrepareChecksRecipient checks that a node rejects a prepare request that is addressed to
// another node. Otherwise the coordinator would wrongly count the addressed node as prepared.
func TestPrepareChecksRecipient(t *testing.T) {
	p, self := newTestParticipant(t)
	coordinator := raft.PeerID{Node: 7, Incarnation: 7}
	prepare := func(to raft.PeerID, cluster byte) error {
		_, err := p.HandleRequest(tcp.Caller{ID: coordinator},
			&peers.Request{Prepare: newPlan(coordinator, cluster), To: to})
		return err
	}
	if err := prepare(raft.PeerID{Node: self.Node, Incarnation: self.Incarnation + 1}, 1); err == nil ||
		p.preparedPlan() != nil {
		t.Errorf("request for another node: got error %v and plan %+v, want an error and no plan",
			err, p.preparedPlan())
	}
	if err := prepare(self, 1); err != nil || p.preparedPlan() == nil {
		t.Errorf("request for this node: got error %v, want a prepared plan", err)
	}
}

// TestPrepareRejectsInvalidPlan checks the limits on a plan, which is stored in a file of bounded
// size and must be readable after a restart.
func TestPrepareRejectsInvalidPlan(t *testing.T) {
	coordinator := raft.PeerID{Node: 7, Incarnation: 7}
	longAddress := strings.Repeat("a", raft.MaxAddressBytes+1)
	tooManyAborted := make([]nodestore.ClusterID, nodestore.MaxAborted+1)
	for name, invalidate := range map[string]func(*nodestore.Plan){
		"no cluster":               func(plan *nodestore.Plan) { plan.Cluster = nodestore.ClusterID{} },
		"no voters":                func(plan *nodestore.Plan) { plan.Voters = nil },
		"too many voters":          func(plan *nodestore.Plan) { plan.Voters = make([]raft.Peer, raft.MaxVoters+1) },
		"long coordinator address": func(plan *nodestore.Plan) { plan.Address = longAddress },
		"long voter address":       func(plan *nodestore.Plan) { plan.Voters[0].Address = longAddress },
		"too many aborted plans":   func(plan *nodestore.Plan) { plan.AbortedClusters = tooManyAborted },
	} {
		p, _ := newTestParticipant(t)
		plan := newPlan(coordinator, 1)
		invalidate(plan)
		if err := p.prepare(tcp.Caller{ID: coordinator}, plan); err == nil || p.preparedPlan() != nil {
			t.Errorf("%s: got error %v, want an error and no plan", name, err)
		}
	}
}

// TestKnownClusterBlocksCreation checks that a gossip member of an existing cluster prevents the
// creation of another one, whether or not the member is alive.
func TestKnownClusterBlocksCreation(t *testing.T) {
	withoutCluster := membership.Member{Name: "n2"}
	if err := checkNoCluster([]membership.Member{withoutCluster}); err != nil {
		t.Error(err)
	}
	for _, s := range []membership.Status{membership.Alive, membership.Failed, membership.Left} {
		withCluster := membership.Member{Name: "n3", Cluster: membership.ClusterID{1}, Status: s}
		if err := checkNoCluster([]membership.Member{withoutCluster, withCluster}); err == nil ||
			!strings.Contains(err.Error(), s.String()) {
			t.Errorf("member with status %v: got error %v, want an error that includes the status", s, err)
		}
	}
}
