package raft

import (
	"cmp"
	"fmt"
)

// NodeID identifies a node in a cluster. It stays the same if the node's data directory is wiped.
type NodeID uint64

// PeerID identifies one incarnation of a node's data directory. A node whose disk was wiped returns
// with a new Incarnation and is therefore a different peer. This prevents it from voting twice in a
// term or from being credited with entries that it has lost.
//
// The package always uses the pair as the key, so that no comparison can omit the incarnation. The
// zero PeerID means no peer.
type PeerID struct {
	Node        NodeID
	Incarnation uint64
}

// IsZero reports whether p is the zero PeerID.
func (p PeerID) IsZero() bool { return p == PeerID{} }

// Compare orders peers by node, then by incarnation.
func (p PeerID) Compare(q PeerID) int {
	return cmp.Or(cmp.Compare(p.Node, q.Node), cmp.Compare(p.Incarnation, q.Incarnation))
}

func (p PeerID) String() string {
	if p.Incarnation == 0 {
		return fmt.Sprintf("%d", p.Node)
	}
	return fmt.Sprintf("%d.%x", p.Node, p.Incarnation)
}

// Term is a Raft election term. A node's term never decreases.
type Term uint64

// Index is the index of a log entry. The first entry has index 1.
type Index uint64

// HardState is the election state that a node must persist: its current term and its vote in that
// term.
type HardState struct {
	Term Term
	Vote PeerID
}

// Position identifies a log entry by its index and term. By the Log Matching Property (Raft, Figure
// 3), two logs that contain the same Position are identical up to that entry.
type Position struct {
	Index Index
	Term  Term
}
