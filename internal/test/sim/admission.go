package sim

import "time"

// maxClients is a node's limit on client connections. Only the idle connections that
// fillWithIdleConns opens count toward the limit.
const maxClients = 4

// connID identifies a connection by the process that opened it. That process is a node that
// forwards requests, or an idle client if nodeIndex is -1.
type connID struct{ nodeIndex, boot int }

// isSaturated reports whether idle connections use up the client connection limit of the given
// node. After the faults end, it reports false for the only member of a cluster, because the
// clients would otherwise have no node to connect to.
func (s *simulation) isSaturated(nodeIndex int) bool {
	if s.faultsEnded && s.isOnlyMember(nodeIndex) {
		return false
	}
	return s.config.saturateNode && nodeIndex == 0 && s.raftOptions.Voters > 2
}

// isOnlyMember reports whether the given node is the only member of the cluster. That happens when
// simulated membership changes have removed all other nodes.
func (s *simulation) isOnlyMember(nodeIndex int) bool {
	l := s.cluster.World.Leader()
	return l != nil && l == s.cluster.Nodes()[nodeIndex] && len(l.Engine().Config().Peers()) == 1
}

// fillWithIdleConns exhausts the client limit of a saturated node at startup, before any peer
// connects.
func (srv *server) fillWithIdleConns() {
	if !srv.isSaturated(srv.nodeIndex) {
		return
	}
	srv.countEvent("client limit reached")
	for i := range 2 * maxClients {
		c := connID{-1, i}
		srv.admission.AdmitPending(c, srv.clockTime())
		srv.admission.AdmitClient(c, false)
	}
}

// admitPeerMessage reports whether the node admits the connection on which another node sends msg.
// Responses are always admitted, because they arrive on a connection that this node opened.
func (srv *server) admitPeerMessage(from connID, msg any) bool {
	switch msg.(type) {
	case forwardRequest, digest, disconnectReport:
	default:
		return true
	}
	if !srv.peerConns[from] {
		srv.admission.AdmitPending(from, srv.clockTime())
		replaced, ok := srv.admission.AdmitNode(from, uint64(from.nodeIndex), true)
		srv.peerConns[from] = ok
		delete(srv.peerConns, replaced)
	}
	return srv.peerConns[from]
}

// clockTime returns the virtual time as a time.Time, which the admission code requires.
func (srv *server) clockTime() time.Time { return time.Time{}.Add(srv.now) }
