package sim

import "time"

// maxClients is a node's limit on client connections. Only the idle connections of
// fillWithIdleConns count toward it.
const maxClients = 4

// connID identifies a connection by the process that opened it: a node that forwards requests or,
// if nodeIndex is -1, an idle client.
type connID struct{ nodeIndex, boot int }

// isSaturated reports whether idle connections use up the client limit of the given node. After the
// faults end, the idle connections are closed if the node is the only cluster member, because no
// other node could serve the clients that it rejects.
func (s *simulation) isSaturated(nodeIndex int) bool {
	if s.healed && s.isOnlyMember(nodeIndex) {
		return false
	}
	return s.config.saturated && nodeIndex == 0 && s.swarm.Voters > 2
}

// isOnlyMember reports whether the given node is the only member of the cluster. That happens when
// simulated membership changes have removed all other nodes.
func (s *simulation) isOnlyMember(nodeIndex int) bool {
	l := s.cluster.World.Leader()
	return l != nil && l == s.cluster.Nodes()[nodeIndex] && len(l.Engine().Config().Peers()) == 1
}

// fillWithIdleConns exhausts the client limit of a saturated node at startup, before any peer
// connects.
func (n *server) fillWithIdleConns() {
	if !n.isSaturated(n.nodeIndex) {
		return
	}
	n.hit("client limit reached")
	for i := range 2 * maxClients {
		c := connID{-1, i}
		n.admission.Enter(c, n.clockTime())
		n.admission.Client(c, false)
	}
}

// admitPeerMessage reports whether the node admits the connection on which another node sends msg.
// Responses are always admitted, because they arrive on a connection that this node opened.
func (n *server) admitPeerMessage(from connID, msg any) bool {
	switch msg.(type) {
	case forwardRequest, digest, disconnectReport:
	default:
		return true
	}
	if !n.peerConns[from] {
		n.admission.Enter(from, n.clockTime())
		replaced, ok := n.admission.Node(from, uint64(from.nodeIndex), true)
		n.peerConns[from] = ok
		delete(n.peerConns, replaced)
	}
	return n.peerConns[from]
}

// clockTime returns the virtual time as a time.Time, which the admission code requires.
func (n *server) clockTime() time.Time { return time.Time{}.Add(n.now) }
