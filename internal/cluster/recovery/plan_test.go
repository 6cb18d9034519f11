package recovery

import (
	"testing"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

func TestPlanReportsRoleDuringMembershipChange(t *testing.T) {
	id := nodestore.Identity{Name: "n4", ID: nodestore.DeriveNodeID("lockd", "n4")}
	self := []raft.Peer{{ID: id.Peer()}}
	other := []raft.Peer{{ID: (&nodestore.Identity{ID: nodestore.DeriveNodeID("lockd", "n1")}).Peer()}}
	bothPeers := []raft.Peer{other[0], self[0]}
	for name, test := range map[string]struct {
		config             raft.Config
		isVoter, isRemoved bool
	}{
		"promoted": {config: raft.Config{Voters: bothPeers, Outgoing: other}, isVoter: true},
		"demoted":  {config: raft.Config{Voters: other, Outgoing: bothPeers, Learners: self}},
		"removed":  {config: raft.Config{Voters: other, Outgoing: bothPeers}, isRemoved: true},
	} {
		var r recovery
		err := r.plan(&source{config: test.config}, id)
		if err != nil || r.result.Votes != test.isVoter || r.result.Removed != test.isRemoved {
			t.Errorf("%s: unexpected result: Votes = %t, Removed = %t, error %v",
				name, r.result.Votes, r.result.Removed, err)
		}
	}
}

func TestRankOrdersByTermAndThenByIndex(t *testing.T) {
	ascending := []nodetypes.Recovery{
		{Term: 2, Index: 99}, {Term: 2, Index: 100}, {Term: 9, Index: 20}, {Term: 10, Index: 7},
	}
	for i, r := range ascending[1:] {
		if previous := ascending[i].Rank(); previous >= r.Rank() {
			t.Errorf("rank %s is not below %s", previous, r.Rank())
		}
	}
}
