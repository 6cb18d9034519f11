package server

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// clientSet holds the connected clients, and sends them the news about the cluster: the leader, the
// node list, stalls and the removal of this node.
type clientSet struct {
	opts    *Options
	replica *local.Replica
	meter   *overload.Meter

	hasClients atomic.Bool                     // clients is not empty; written with mu held
	removed    atomic.Pointer[conn.CloseError] // see Server.SetRemoved; written with mu held

	mu      sync.Mutex // guards the fields below
	clients map[*client]struct{}
	leader  raft.PeerID
}

// add sends a client its Welcome. From then on, the client receives node list updates.
func (s *clientSet) add(c *client, hello *wire.Hello) error {
	clock := s.replica.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	err := c.Send(s.newWelcomeLocked(hello, clock), true)
	s.clients[c] = struct{}{}
	s.hasClients.Store(true)
	return err
}

func (s *clientSet) remove(c *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clients, c)
	s.hasClients.Store(len(s.clients) > 0)
}

// list returns the clients, for work that must not hold mu.
func (s *clientSet) list() []*client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.clients))
}

func (s *clientSet) each(f func(*client)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		f(c)
	}
}

// welcome returns the response to another node's validated Hello.
func (s *clientSet) welcome(hello *wire.Hello) *wire.Welcome {
	clock := s.replica.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newWelcomeLocked(hello, clock)
}

// newWelcomeLocked returns the response to a validated Hello.
func (s *clientSet) newWelcomeLocked(hello *wire.Hello, clock time.Duration) *wire.Welcome {
	cluster, incarnation := s.opts.Cluster()
	version, _ := hello.Version() // already checked by readHello
	list := s.nodeListLocked()
	return &wire.Welcome{
		Version: version, Cluster: cluster, Incarnation: incarnation, Node: s.opts.ID(), BootID: s.opts.BootID,
		Clock: clock, Limits: toWireLimits(&s.opts.Limits),
		Leader: list.Leader, Nodes: list.Nodes,
	}
}

// nodeListLocked returns the nodes and the leader to report to clients. It omits a leader that this
// node has never reached, because clients take a list with a leader for the working cluster.
func (s *clientSet) nodeListLocked() *wire.Nodes {
	list := &wire.Nodes{Leader: uint64(s.leader.Node), Nodes: s.opts.List()}
	if !slices.ContainsFunc(list.Nodes, func(n wire.Node) bool { return n.ID == list.Leader }) {
		list.Leader = 0
	}
	return list
}

// setLeader sets the leader to report to clients, and reports whether it has changed.
func (s *clientSet) setLeader(leader raft.PeerID) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.leader != leader
	s.leader = leader
	return changed
}

// announce sends the current leader and node list to all clients.
func (s *clientSet) announce() {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.nodeListLocked()
	s.meter.SetNodes(len(list.Nodes))
	frame, err := wire.Append(nil, list)
	if err != nil {
		s.opts.Logger.Error("failed to encode node list", "error", err)
		return
	}
	for c := range s.clients {
		c.SendFrames(frame, true)
	}
}

// setRemoved implements [Server.SetRemoved].
func (s *clientSet) setRemoved(reason error) {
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

// notifyDiskStall sends m to the clients that wait for a response.
func (s *clientSet) notifyDiskStall(m *wire.DiskStalled) {
	s.each(func(c *client) {
		if c.inFlight.Load() > 0 {
			c.events.Send(m)
		}
	})
}

// notifyNoQuorum sends NoQuorum to all clients with subscriptions.
func (s *clientSet) notifyNoQuorum(elapsed time.Duration) {
	if s.opts.Events.NoQuorum != nil {
		s.opts.Events.NoQuorum(elapsed)
	}
	s.each(func(c *client) {
		if c.events.HasTopics() {
			c.events.Send(&wire.NoQuorum{Elapsed: elapsed})
		}
	})
}
