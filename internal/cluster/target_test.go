package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// namedPeer returns a peer whose node ID is derived from name, in the cluster that
// leaderWithReplacement creates.
func namedPeer(name string, incarnation uint64, address string) raft.Peer {
	return raft.Peer{
		ID:      raft.PeerID{Node: nodestore.DeriveNodeID("c", name), Incarnation: incarnation},
		Address: address,
	}
}

// leaderWithReplacement returns the leader n1 of a cluster whose voters are n1, n2 and the given
// dead peer. The cluster also has a healthy learner named n3.
func leaderWithReplacement(dead raft.Peer) (n *Node, s raft.Status, learner raft.Peer) {
	n1, n2, learner := namedPeer("n1", 1, "a:1"), namedPeer("n2", 1, "b:1"), namedPeer("n3", 2, "d:1")
	listed := []nodestore.Member{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}
	n = New(Options{Directory: peers.NewDirectory(wire.Node{}, "c", listed), ElectionTimeout: time.Second})
	s.ID, s.Now = n1.ID, time.Minute
	s.Config = raft.Config{Voters: []raft.Peer{n1, n2, dead}, Learners: []raft.Peer{learner}}
	s.Peers = []raft.PeerStatus{
		{ID: n2.ID, Match: 9, Heard: s.Now}, {ID: dead.ID}, {ID: learner.ID, Match: 9, Heard: s.Now},
	}
	return n, s, learner
}

func TestResolveNameSharedByDeadNodeAndReplacement(t *testing.T) {
	for name, dead := range map[string]raft.Peer{
		"same name":    namedPeer("n3", 1, "c:1"),
		"unknown name": {ID: raft.PeerID{Node: 77, Incarnation: 1}, Address: "c:1"},
	} {
		t.Run(name, func(t *testing.T) {
			n, s, learner := leaderWithReplacement(dead)
			for _, kind := range []nodetypes.CommandKind{nodetypes.CommandRemove, nodetypes.CommandDemote} {
				p, err := n.resolveTarget(s, nodetypes.ClusterCommand{Kind: kind, Node: "n3"})
				want := dead.ID.String() + " (unreachable voter"
				if !errors.Is(err, peers.ErrNode) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s n3 = %v, %v; want an error with the ID of the dead node", kind, p, err)
				}
				byID := nodetypes.ClusterCommand{Kind: kind, Node: dead.ID.String()}
				if p, err := n.resolveTarget(s, byID); err != nil || p != dead {
					t.Errorf("%s by ID = %v, %v; want %v", kind, p, err, dead)
				}
			}
			promote := nodetypes.ClusterCommand{Kind: nodetypes.CommandPromote, Node: "n3"}
			if p, err := n.resolveTarget(s, promote); err != nil || p != learner {
				t.Errorf("promote n3 = %v, %v; want %v", p, err, learner)
			}
			if p, err := n.voterToDisplace(s, learner); err != nil || p != dead {
				t.Errorf("voterToDisplace = %v, %v; want %v", p, err, dead)
			}
		})
	}
}

func TestNewLeaderDelaysPromotionUntilVotersRespond(t *testing.T) {
	n, s, learner := leaderWithReplacement(namedPeer("n3", 1, "c:1"))
	s.Peers[1].Heard = s.Now // as it is immediately after an election
	if p, err := n.voterToDisplace(s, learner); !errors.Is(err, errVoterPending) {
		t.Errorf("voterToDisplace = %v, %v; want %v", p, err, errVoterPending)
	}
}
