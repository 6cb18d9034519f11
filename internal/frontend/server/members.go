package server

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// removedLinkGrace is how long the link of a removed node stays open. A node that leaves during its
// shutdown needs it to finish the requests in flight and to close the sessions of its HTTP API.
const removedLinkGrace = time.Second

// removedClientGrace is how long a removed node keeps a client's connection open after it has
// rejected a request, so that pipelined requests get a response too.
const removedClientGrace = 100 * time.Millisecond

// members restricts node links to the members of the cluster. The zero value accepts every node.
type members struct {
	mu     sync.Mutex // guards the fields below; acquired before a stream's mutex
	config raft.Config
	links  map[*stream]raft.PeerID
}

// includes reports whether a node may have a link. The caller holds mu.
func (m *members) includes(id raft.PeerID) bool {
	return len(m.config.Voters) == 0 || m.config.Contains(id)
}

func notMember() *closeError {
	return &closeError{wire.Forbidden, "the sender is not a member of this cluster"}
}

// add registers the link of another node, or returns an error if that node is not a member.
func (m *members) add(conn *stream, hello *wire.Hello) error {
	id := raft.PeerID{Node: raft.NodeID(hello.Node), Incarnation: hello.Directory}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.includes(id) {
		return notMember()
	}
	if m.links == nil {
		m.links = make(map[*stream]raft.PeerID)
	}
	m.links[conn] = id
	return nil
}

// remove unregisters a link that has ended.
func (m *members) remove(conn *stream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.links, conn)
}

// evict closes a link unless it has ended or its node is a member again.
func (m *members) evict(conn *stream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if id, open := m.links[conn]; open && !m.includes(id) {
		conn.leave(notMember())
	}
}

// SetMembers sets the configuration whose members may forward commands and keepalives. The server
// rejects new links from other nodes, and closes their existing links after a grace period.
func (s *Server) SetMembers(c raft.Config) {
	m := &s.members
	m.mu.Lock()
	defer m.mu.Unlock()
	m.config = c
	for conn, id := range m.links {
		if !m.includes(id) {
			time.AfterFunc(removedLinkGrace, func() { m.evict(conn) })
		}
	}
}

// SetRemoved disconnects all clients with the given reason, because this node is no longer a member
// and its state is stale. Clients of every release then try another node. From then on the server
// handles only Status requests, which admin commands need to find the node. A nil reason resumes
// service.
func (s *Server) SetRemoved(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reason == nil {
		s.removed.Store(nil)
		return
	}
	goodbye := &closeError{wire.ShuttingDown, reason.Error()}
	s.removed.Store(goodbye)
	for c := range s.clients {
		c.leave(goodbye)
	}
}

// rejectRemoved handles a message on a removed node. A request fails explicitly before the
// connection closes, because the client would otherwise have to assume that it was executed.
func (c *client) rejectRemoved(m wire.Message, goodbye *closeError) error {
	if !c.closing {
		c.closing = true
		time.AfterFunc(removedClientGrace, func() { c.leave(goodbye) })
	}
	if m.Type() == wire.TypeGoodbye {
		return errGoodbye
	}
	if id, ok := requestID(m); ok {
		c.refuse(m.Type(), id, refusal(goodbye.code, 0, goodbye.text))
	}
	return nil
}
