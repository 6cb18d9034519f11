package server

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// removedLinkGrace is how long the link of a removed node stays open. A node that leaves the
// cluster while it shuts down still needs its link to finish the requests in flight and to close
// the sessions of its HTTP API.
const removedLinkGrace = time.Second

// removedClientGrace is how long a removed node keeps a client's connection open after it has
// rejected a request, so that pipelined requests get a response too.
const removedClientGrace = 100 * time.Millisecond

// members tracks the cluster's members, so that only they can connect to this node as peers. The
// zero value accepts every node.
type members struct {
	mu     sync.Mutex // guards the fields below; acquired before a stream's mutex
	config raft.Config
	links  map[*conn.Stream]*inboundLink
}

// includesLocked reports whether a node may have a link.
func (m *members) includesLocked(id raft.PeerID) bool {
	return len(m.config.Voters) == 0 || m.config.Contains(id)
}

func notMemberError() *conn.CloseError {
	return conn.NewCloseError(wire.Forbidden, "sender is not a member of this cluster")
}

// add registers the link of another node, or returns an error if that node is not a member.
func (m *members) add(stream *conn.Stream, hello *wire.Hello) (*inboundLink, error) {
	id := raft.PeerID{Node: raft.NodeID(hello.Node), Incarnation: hello.NodeIncarnation}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.includesLocked(id) {
		return nil, notMemberError()
	}
	if m.links == nil {
		m.links = make(map[*conn.Stream]*inboundLink)
	}
	l := &inboundLink{node: id}
	l.heardAt.Store(new(time.Now()))
	m.links[stream] = l
	return l, nil
}

// remove unregisters a link that has ended.
func (m *members) remove(stream *conn.Stream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.links, stream)
}

// evict closes a link unless it has ended or its node is a member again.
func (m *members) evict(stream *conn.Stream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l, open := m.links[stream]; open && !m.includesLocked(l.node) {
		stream.Shutdown(notMemberError())
	}
}

// SetMembers sets the Raft configuration. Only its members may forward commands and keepalives. The
// server rejects new links from non-members, and closes their existing links after
// removedLinkGrace.
func (s *Server) SetMembers(c raft.Config) {
	s.load.SetVoters(len(c.Voters))
	m := &s.members
	m.mu.Lock()
	defer m.mu.Unlock()
	m.config = c
	for stream, l := range m.links {
		if !m.includesLocked(l.node) {
			time.AfterFunc(removedLinkGrace, func() { m.evict(stream) })
		}
	}
}

// SetRemoved notifies the server that this node is no longer a member, so that its state is stale.
// The server disconnects all clients with the given reason, which makes them try another node. From
// then on it handles only Status requests, which admin commands need to find the node. Calling
// SetRemoved with nil resumes normal service.
func (s *Server) SetRemoved(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reason == nil {
		s.removed.Store(nil)
		return
	}
	goodbye := conn.NewCloseError(wire.ShuttingDown, reason.Error())
	s.removed.Store(goodbye)
	for c := range s.clients {
		c.Shutdown(goodbye)
	}
}

// rejectRemoved handles a message that arrives after this node was removed from the cluster. It
// rejects a request explicitly before the connection closes. Without that response, the client
// could not determine whether the request was executed.
func (c *client) rejectRemoved(m wire.Message, goodbye *conn.CloseError) error {
	if !c.goodbyeScheduled {
		c.goodbyeScheduled = true
		time.AfterFunc(removedClientGrace, func() { c.Shutdown(goodbye) })
	}
	if m.Type() == wire.TypeGoodbye {
		return errGoodbye
	}
	if id, ok := requestID(m); ok {
		c.reject(m.Type(), id, rejection(goodbye.Code, 0, goodbye.Text))
	}
	return nil
}
