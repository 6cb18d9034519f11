package link

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// removedLinkGrace is how long the link of a removed node stays open. A node that leaves the
// cluster while it shuts down still needs its link to finish the requests in flight and to close
// the sessions of its HTTP API.
const removedLinkGrace = time.Second

// Peers serves the links of other nodes, and accepts them only from the cluster's members. Before
// [Peers.SetMembers], it accepts every node. It is safe for concurrent use.
type Peers struct {
	opts       *Options // of the router
	keepAlives *Batcher
	commands   *command.Pipeline
	meter      *overload.Meter
	keyReads   sync.WaitGroup

	mu     sync.Mutex // guards the fields below; acquired before a stream's mutex
	config raft.Config
	links  map[*Peer]struct{}
}

// NewPeers returns a set without links. It passes the keepalives of other nodes to k, their
// commands to commands, and their write times to meter.
func NewPeers(k *Batcher, commands *command.Pipeline, meter *overload.Meter) *Peers {
	return &Peers{opts: k.opts, keepAlives: k, commands: commands, meter: meter, links: make(map[*Peer]struct{})}
}

// Wait blocks until the reads of other nodes have ended. All calls of Serve must have returned.
func (ps *Peers) Wait() { ps.keyReads.Wait() }

// includesLocked reports whether a node may have a link.
func (ps *Peers) includesLocked(id raft.PeerID) bool {
	return len(ps.config.Voters) == 0 || ps.config.Contains(id)
}

func notMemberError() *conn.CloseError {
	return conn.NewCloseError(wire.Forbidden, "sender is not a member of this cluster")
}

// Add registers the link of another node, or returns an error if that node is not a member. The
// caller must then call [Peers.Serve].
func (ps *Peers) Add(stream *conn.Stream, hello *wire.Hello) (*Peer, error) {
	id := raft.PeerID{Node: raft.NodeID(hello.Node), Incarnation: hello.NodeIncarnation}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if !ps.includesLocked(id) {
		return nil, notMemberError()
	}
	p := &Peer{Stream: stream, opts: ps.opts, node: id}
	p.heardAt.Store(new(time.Now()))
	stream.Reconfigure(&ps.opts.Limits, nil)
	stream.SetFill(p.appendResults)
	ps.links[p] = struct{}{}
	return p, nil
}

// remove unregisters a link that has ended.
func (ps *Peers) remove(p *Peer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.links, p)
}

// evict closes a link unless it has ended or its node is a member again.
func (ps *Peers) evict(p *Peer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if _, open := ps.links[p]; open && !ps.includesLocked(p.node) {
		p.Shutdown(notMemberError())
	}
}

// SetMembers sets the Raft configuration. New links from non-members are rejected, and their
// existing links are closed after removedLinkGrace.
func (ps *Peers) SetMembers(c raft.Config) {
	ps.meter.SetVoters(len(c.Voters))
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.config = c
	for p := range ps.links {
		if !ps.includesLocked(p.node) {
			time.AfterFunc(removedLinkGrace, func() { ps.evict(p) })
		}
	}
}

// HasLinkFrom reports whether a member has a working link to this node.
func (ps *Peers) HasLinkFrom(id raft.PeerID) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for p := range ps.links {
		if p.node == id && p.silence() < maxLinkSilence {
			return true
		}
	}
	return false
}

// AnnounceStall sends m to the other nodes, which pass it on to their clients.
func (ps *Peers) AnnounceStall(m *wire.DiskStalled) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for p := range ps.links {
		_ = p.Send(m, true) // encoding a truncated text cannot fail
	}
}

// Serve sends the Welcome, and serves another node until its connection ends. It returns the
// reason. A malformed frame ends the connection with a *[wire.BodyError], because the commands in
// that frame would never get a response.
func (ps *Peers) Serve(ctx context.Context, p *Peer, welcome *wire.Welcome) error {
	defer ps.remove(p)
	err := p.Send(welcome, true)
	for err == nil {
		var m wire.Message
		if m, err = p.Read(); err == nil {
			ps.recordMessage(p, m)
			err = ps.handle(ctx, p, m)
		}
	}
	return err
}

func (ps *Peers) handle(ctx context.Context, p *Peer, m wire.Message) error {
	switch m := m.(type) {
	case *wire.Digest:
		ps.keepAlives.relay(p, m)
	case *wire.Disconnected:
		p.opts.Replica.Leader.Disconnected(p.nodeID(), m.Sessions)
	case *wire.Forward:
		ps.commands.SubmitForwarded(p, m)
	case *wire.GetLiveness:
		return p.handleGetLiveness(m)
	case *wire.ReadKey:
		ps.keyReads.Go(func() { p.serveReadKey(ctx, m) })
	case *wire.Goodbye:
		return conn.ErrGoodbye
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfSync, "duplicate Hello")
	case *wire.Unknown: // ignore messages from newer versions
	default:
		return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("only clients may send %s", m.Type()))
	}
	return nil
}

// recordMessage counts every message as a sign of life, because heartbeats can be late under load.
func (ps *Peers) recordMessage(p *Peer, m wire.Message) {
	heartbeat, ok := m.(*wire.GetLiveness)
	isHeartbeat := ok && heartbeat.Batch == heartbeatBatch
	if isHeartbeat {
		ps.recordWriteTime(p.node, heartbeat.WriteTime)
	}
	if isHeartbeat || p.silence() >= linkHeartbeatInterval {
		p.heardAt.Store(new(time.Now()))
	}
}

// recordWriteTime passes the write time in a heartbeat to the meter, if the sender is a voter.
func (ps *Peers) recordWriteTime(from raft.PeerID, writeTime time.Duration) {
	ps.mu.Lock()
	isVoter := ps.config.IsVoter(from)
	ps.mu.Unlock()
	if isVoter {
		ps.meter.ReportWriteTime(uint64(from.Node), writeTime, time.Now())
	}
}
