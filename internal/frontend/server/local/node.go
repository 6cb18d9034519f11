package local

import (
	"fmt"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// Node identifies this node and its cluster.
type Node struct {
	// Cluster returns the cluster ID and the incarnation. They are zero until they are known.
	Cluster func() (cluster, incarnation [16]byte)
	Self    wire.Node   // this node, as advertised to clients
	PeerID  raft.PeerID // this node's own Raft ID
	BootID  uint64      // random ID generated when the node starts
	Agent   string      // name and version of the binary
	// Nodes returns the client addresses of the cluster's nodes. If nil, only Self is advertised.
	Nodes func() []wire.Node
}

// ID returns the ID of this node.
func (n *Node) ID() uint64 { return uint64(n.PeerID.Node) }

// List returns the node list to advertise, truncated to the limit of the protocol.
func (n *Node) List() []wire.Node {
	if n.Nodes != nil {
		if nodes := n.Nodes(); len(nodes) > 0 {
			return nodes[:min(len(nodes), wire.MaxEntries)]
		}
	}
	return []wire.Node{n.Self}
}

// NameOf returns the name of a node, or its ID if the name is unknown.
func (n *Node) NameOf(id raft.PeerID) string {
	for _, other := range n.List() {
		if other.ID == uint64(id.Node) && other.Name != "" {
			return other.Name
		}
	}
	return id.String()
}

// CheckCluster rejects a Hello that is meant for another cluster or incarnation. It skips a check
// if this node does not have the corresponding ID yet. It also skips the incarnation check for
// other nodes, because a lagging node may still have the previous incarnation.
func (n *Node) CheckCluster(hello *wire.Hello) error {
	cluster, incarnation := n.Cluster()
	zero := wire.ID{}
	switch {
	case hello.Cluster != zero && cluster != zero && hello.Cluster != cluster:
		return conn.NewCloseError(wire.WrongCluster,
			fmt.Sprintf("this node belongs to cluster %s, not to %s", wire.ID(cluster), hello.Cluster))
	case hello.Role == wire.RoleNode && hello.Cluster == zero:
		return conn.NewCloseError(wire.WrongCluster, "Hello from a node must include the cluster ID")
	case hello.Role == wire.RoleNode:
		return nil
	case hello.Incarnation != zero && incarnation != zero && hello.Incarnation != incarnation:
		return conn.NewCloseError(wire.WrongCluster,
			"cluster incarnation has changed: the cluster was restored, and all sessions have ended")
	}
	return nil
}
