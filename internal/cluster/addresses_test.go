package cluster

import (
	"testing"

	"github.com/lockd/lockd/raft"
)

// TestAddressChanges checks that only members are recorded, that each change is returned once, and
// that unchanged addresses are skipped.
func TestAddressChanges(t *testing.T) {
	peer := func(i uint64) raft.Peer {
		return raft.Peer{ID: raft.PeerID{Node: raft.NodeID(i), Incarnation: i}, Address: "a:1"}
	}
	c := raft.Config{Voters: []raft.Peer{peer(1), peer(2)}, Learners: []raft.Peer{peer(3)}}
	var changes addressChanges
	for i := range uint64(100) {
		changes.record(c, peer(i+1).ID, "b:2")
	}
	changes.record(c, peer(2).ID, "a:1")
	if len(changes.pending) != 3 {
		t.Errorf("got %d pending changes, want 3", len(changes.pending))
	}
	for _, id := range []uint64{1, 3} {
		if p, ok := changes.next(c); !ok || p.ID != peer(id).ID || p.Address != "b:2" {
			t.Errorf("next() = %v, %v; want the change of node %d", p, ok, id)
		}
	}
	if p, ok := changes.next(c); ok || len(changes.pending) != 0 {
		t.Errorf("next() = %v, want no remaining changes", p)
	}
	next := withAddress(c.Voters, raft.Peer{ID: peer(2).ID, Address: "b:2"})
	if next[0].Address != "a:1" || next[1].Address != "b:2" || c.Voters[1].Address != "a:1" {
		t.Errorf("withAddress returned %v with input %v, want only the second address changed, and only in the result",
			next, c.Voters)
	}
}
