package cluster

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// A replaced node has run as a learner, and its replacement has just restarted at the same address.
// As voters, both would count toward the quorum although only one can run.
func TestOnlyOneMemberIsHealthyAtAnAddress(t *testing.T) {
	peer := func(id raft.NodeID, address string) raft.Peer {
		return raft.Peer{ID: raft.PeerID{Node: id, Incarnation: 1}, Address: address}
	}
	leader, other, replacement, old := peer(1, "a:1"), peer(2, "b:1"), peer(3, "c:1"), peer(4, "c:1")
	s := raft.Status{ID: leader.ID, Now: time.Minute}
	s.Config = raft.Config{Voters: []raft.Peer{leader, other, replacement}, Learners: []raft.Peer{old}}
	s.Peers = []raft.PeerStatus{
		{ID: other.ID, Match: 1, Heard: s.Now - 400*time.Millisecond},
		{ID: replacement.ID, Match: 1, Heard: s.Now - 10*time.Millisecond},
		{ID: old.ID, Match: 1, Heard: s.Now - 300*time.Millisecond},
	}
	n := &Node{}
	n.Policy, n.Directory = membership.DefaultPolicy(), peers.NewDirectory(wire.Node{}, "lockd", nil)
	a := &autopilot{n: n, observations: map[raft.PeerID]*observation{}}
	servers := a.observe(time.Now(), s, nil)
	if len(servers) != 4 {
		t.Fatalf("got %d servers, want 4", len(servers))
	}
	for _, server := range servers {
		if got, want := n.Policy.Fit(server), server.ID != old.ID.String(); got != want {
			t.Errorf("%s is healthy: %t, want %t", server.ID, got, want)
		}
	}
}
