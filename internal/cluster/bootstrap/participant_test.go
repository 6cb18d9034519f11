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

func undecided(t *testing.T) (*Participant, raft.PeerID) {
	t.Helper()
	id := nodestore.NewIdentity(nodestore.Wanted{Name: "n1", ClusterName: "c", Joins: true})
	return NewParticipant(&nodestore.Memory{}, &id, nil, nil), id.Peer()
}

func planOf(coordinator raft.PeerID, c byte) *nodestore.Plan {
	return &nodestore.Plan{Cluster: nodestore.ClusterID{c}, Coordinator: coordinator, Address: "a:1", Voters: []raft.Peer{{ID: coordinator, Address: "a:1"}}}
}

// Who lives at the coordinator's address now may be another node, and must not free the participants.
func TestOnlyTheFounderKnowsOfItsFounding(t *testing.T) {
	v, self := undecided(t)
	p := planOf(self, 1)
	if err := v.prepare(tcp.Asker{ID: self}, p); err != nil {
		t.Fatal(err)
	}
	if stands, err := v.isActive(self, p.Cluster); err != nil || !stands {
		t.Errorf("its own bootstrap: %v, %v", stands, err)
	}
	if stands, err := v.isActive(self, nodestore.ClusterID{2}); err != nil || stands {
		t.Errorf("one that it has given up: %v, %v", stands, err)
	}
	if _, err := v.isActive(raft.PeerID{Node: 7, Incarnation: 7}, p.Cluster); err == nil {
		t.Error("it tells of the bootstrap by another node")
	}
}

// Another node may be at a node's address now. Its answer must not count as that of the first, which may give its own to another
// coordinator.
func TestPromiseIsOfWhoWasAsked(t *testing.T) {
	v, self := undecided(t)
	coordinator := raft.PeerID{Node: 7, Incarnation: 7}
	ask := func(to raft.PeerID, cluster byte) error {
		_, err := v.Answer(tcp.Asker{ID: coordinator}, &peers.Question{Prepare: planOf(coordinator, cluster), To: to})
		return err
	}
	if err := ask(raft.PeerID{Node: self.Node, Incarnation: self.Incarnation + 1}, 1); err == nil || v.prepared() != nil {
		t.Errorf("prepared in the name of another node: %v, bound by %+v", err, v.prepared())
	}
	if err := ask(self, 1); err != nil || v.prepared() == nil {
		t.Errorf("prepared itself: %v", err)
	}
	v, _ = undecided(t)
	if err := ask(raft.PeerID{}, 2); err != nil || v.prepared() == nil {
		t.Errorf("asked by a build that names nobody: %v", err)
	}
}

// What is promised is kept in a file of bounded size, which has to be read again.
func TestNonsenseIsNotPromised(t *testing.T) {
	coordinator := raft.PeerID{Node: 7, Incarnation: 7}
	for what, spoil := range map[string]func(*nodestore.Plan){
		"no cluster":       func(p *nodestore.Plan) { p.Cluster = nodestore.ClusterID{} },
		"no voters":        func(p *nodestore.Plan) { p.Voters = nil },
		"too many voters":  func(p *nodestore.Plan) { p.Voters = make([]raft.Peer, raft.MaxVoters+1) },
		"a long address":   func(p *nodestore.Plan) { p.Address = strings.Repeat("a", raft.MaxAddressBytes+1) },
		"a voter far away": func(p *nodestore.Plan) { p.Voters[0].Address = strings.Repeat("a", raft.MaxAddressBytes+1) },
		"too much freed":   func(p *nodestore.Plan) { p.Aborted = make([]nodestore.ClusterID, nodestore.MaxAborted+1) },
	} {
		v, _ := undecided(t)
		p := planOf(coordinator, 1)
		spoil(p)
		if err := v.prepare(tcp.Asker{ID: coordinator}, p); err == nil || v.prepared() != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// A node that has heard of a cluster creates none beside it, be its nodes alive or not.
func TestNoneIsFoundedBesideACluster(t *testing.T) {
	free := membership.Member{Meta: membership.Meta{Name: "n2"}}
	if err := checkNoCluster([]membership.Member{free}); err != nil {
		t.Error(err)
	}
	for _, s := range []membership.Status{membership.Alive, membership.Failed, membership.Left} {
		taken := membership.Member{Meta: membership.Meta{Name: "n3", Cluster: membership.ClusterID{1}}, Status: s}
		if err := checkNoCluster([]membership.Member{free, taken}); err == nil || !strings.Contains(err.Error(), s.String()) {
			t.Errorf("beside one that is %v: %v", s, err)
		}
	}
}
