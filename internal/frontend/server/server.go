package server

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// Server is the client-facing server of a node. See the package's documentation for how it is driven.
type Server struct {
	o             Options
	clientLimits  conn.Limits
	nodeLimits    conn.Limits // for connections between nodes
	subscriptions *subscriptions
	watches       *watch.Hub
	commands      *fairqueue.Queue[*command]
	routes        routes
	keepAlives    keepAlives
	workers       *conn.Workers
	watchWorkers  *conn.Workers // separate from workers, so that watchers cannot delay other clients
	fresh         freshness
	admission     *admission.Controller[*conn.Stream]
	buffers       *conn.Budget
	past          past
	quotas        quota.Tracker
	members       members

	wg         sync.WaitGroup // of everything that Run has started
	handshakes chan struct{}  // has room for those of TLS that go on at one time
	applied    atomic.Uint64  // index up to which events were passed on
	pending    atomic.Int64   // bytes of commands that are not answered
	busy       atomic.Int64   // requests that are not answered
	version    atomic.Uint64  // of the cluster, as it is applied here
	draining   atomic.Bool
	removed    atomic.Pointer[conn.CloseError] // see SetRemoved; written with mu held
	inside     chan *inside                    // connections from within the process
	freed      chan struct{}                   // has room for one: a connection has given its place back
	quiet      chan struct{}                   // has room for one: a request was answered, or a connection closed, while draining

	mu      sync.Mutex // guards the fields below
	streams map[*conn.Stream]struct{}
	clients map[*client]struct{}
	leader  raft.PeerID
}

// New returns a Server. It serves nobody until Run, but what it is told meanwhile counts.
func New(o Options) (*Server, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.Limits = o.Limits.withDefaults()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	limits := conn.Limits{
		QueueBytes:   o.Limits.QueueBytes,
		BodyTimeout:  o.Limits.BodyTimeout,
		WriteTimeout: o.Limits.WriteTimeout,
		IdleTimeout:  o.Limits.IdleTimeout,
	}
	s := &Server{
		o:             o,
		clientLimits:  limits,
		nodeLimits:    limits,
		subscriptions: newSubscriptions(o.Limits.Lives),
		workers:       conn.NewWorkers(),
		watchWorkers:  conn.NewWorkers(),
		admission:     admission.NewController[*conn.Stream](o.Limits.Connections),
		buffers:       conn.NewBudget(o.Limits.BufferBytes),
		handshakes:    make(chan struct{}, handshakesMost),
		inside:        make(chan *inside),
		freed:         make(chan struct{}, 1),
		quiet:         make(chan struct{}, 1),
		streams:       make(map[*conn.Stream]struct{}),
		clients:       make(map[*client]struct{}),
	}
	s.nodeLimits.IdleTimeout, s.nodeLimits.QueueBytes = 0, max(o.Limits.QueueBytes, 16*wire.FrameMax)
	s.watches = watch.NewHub(o.Limits.Watchers, o.State.View, s.clock)
	s.commands = fairqueue.New(s.routes.submit)
	s.routes.init(s)
	s.keepAlives.init(s)
	s.fresh.began = time.Now().Add(-time.Nanosecond) // so that no later moment is zero
	return s, nil
}

// Run accepts and serves connections until ctx ends; then it closes all of them and returns when nothing of it runs any more. It
// returns an error only if the listener fails. It can run once.
func (s *Server) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s.applied.Store(max(s.applied.Load(), uint64(s.o.State.AppliedIndex())))
	s.noteVersion()
	s.watches.SkipTo(s.applied.Load())
	s.wg.Go(func() { s.routes.run(ctx) })
	s.wg.Go(func() { s.keepAlives.run(ctx) })
	s.wg.Go(func() { s.buffers.Run(ctx) })
	s.wg.Go(func() { s.watches.Run(ctx) })
	s.wg.Go(func() { s.watchWorkers.Run(ctx) })
	s.wg.Go(func() { s.confirmWatches(ctx) })
	s.wg.Go(func() { s.acceptInside(ctx) })
	for range conn.WorkerCount() {
		s.wg.Go(func() { s.workers.Run(ctx) })
	}
	unlisten := context.AfterFunc(ctx, func() { _ = s.o.Listener.Close() }) // accept tells
	err := s.accept(ctx)
	unlisten()
	_ = s.o.Listener.Close() // it may be closed
	cancel()
	s.stop()
	s.commands.Stop()
	s.workers.Stop()
	s.watchWorkers.Stop()
	s.wg.Wait()
	s.keepAlives.stop()
	return err
}

// self returns the id of this node.
func (s *Server) self() uint64 { return uint64(s.o.Peer.Node) }

// stop closes every connection.
func (s *Server) stop() {
	s.draining.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream := range s.streams {
		stream.Close()
		_ = conn.Unwrap(stream.NetConn()).Close() // also when its last frame has been written
	}
}

// Drain ends service: new connections and requests are refused, what is under way is finished, as long as ctx lasts, and then everybody
// is told goodbye. It returns when all connections are closed, or with the cause of ctx. Run goes on until its own ctx ends.
func (s *Server) Drain(ctx context.Context) error {
	s.draining.Store(true)
	_ = s.o.Listener.Close() // accept waits for the end of its ctx from here on
	err := s.await(ctx, func() bool { return s.busy.Load() == 0 })
	s.mu.Lock()
	for stream := range s.streams {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return s.await(ctx, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.streams) == 0
	})
}

func (s *Server) await(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-s.quiet:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// calm tells Drain to look again.
func (s *Server) calm() {
	if s.draining.Load() {
		signal(s.quiet)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // it is on its way
	}
}

// Applied passes on what an entry did to those who named its session, or watch its locks. It is called for every entry in the order of the log, and does
// not block.
func (s *Server) Applied(a replica.Applied) {
	if len(a.Effects) > 0 {
		s.subscriptions.publish(a)
	}
	s.version.Store(a.Table.Version())
	if a.Account != "" {
		s.quotas.RecordApplied(a.Account)
	}
	s.past.applied(a)
	s.watches.Publish(uint64(a.Index), a.Table.Clock(), a.Events)
	s.applied.Store(uint64(a.Index))
}

// Installed reports that a snapshot has replaced the state. The events in between are lost, so
// watchers receive a resync and the lock history starts again. Clients with a session or a lease
// are disconnected; they reconnect and retry their pending requests. That is simpler than deriving
// the events from a comparison of the two states.
func (s *Server) Installed() {
	s.eachClient(func(c *client) {
		if s.subscriptions.names(c) {
			c.Shutdown(conn.NewCloseError(wire.OutOfStep, "this node was behind, and does not know what has happened to the session meanwhile"))
		}
	})
	s.noteVersion()
	// State.AppliedIndex advances only after Installed returns, so the index comes from the table.
	var index uint64
	s.o.State.View(func(t *locktable.Table) { index, _ = t.Index() })
	s.past.forget()
	s.watches.Reset(index)
	s.applied.Store(index)
}

// noteVersion looks for the cluster version in the state, which only ever rises.
func (s *Server) noteVersion() {
	s.o.State.View(func(t *locktable.Table) { s.version.Store(max(s.version.Load(), t.Version())) })
}

// Standing tells who leads. Calls come one after another.
func (s *Server) Standing(standing raft.Standing) {
	leader := standing.Leader
	if standing.Role == raft.Leader {
		leader = s.o.Peer
	}
	s.mu.Lock()
	changed := s.leader != leader
	s.leader = leader
	s.mu.Unlock()
	s.routes.lead(leader)
	if !leader.IsZero() {
		s.past.begin(standing.Term)
	}
	if changed {
		s.Announce()
	}
}

// Announce tells clients who leads and which nodes there are, after either has changed.
func (s *Server) Announce() {
	s.mu.Lock()
	defer s.mu.Unlock()
	frame, err := wire.Append(nil, &wire.Nodes{Leader: uint64(s.leader.Node), Nodes: s.o.nodes()})
	if err != nil {
		s.o.Logger.Error("the list of nodes does not fit a message", "error", err)
		return
	}
	for c := range s.clients {
		c.SendFrames(frame, true)
	}
}

func (s *Server) eachClient(do func(*client)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		do(c)
	}
}

// clock returns cluster time: as the leader counts it, or else as it is applied here.
func (s *Server) clock() time.Duration {
	if clock, leads := s.o.LocalLeader.Clock(); leads {
		return clock
	}
	return s.appliedClock()
}

// appliedClock returns cluster time as it is applied here.
func (s *Server) appliedClock() (clock time.Duration) {
	s.o.State.View(func(t *locktable.Table) { clock = t.Clock() })
	return clock
}

// clockOf is clock for who looks at the table: what it holds is told apart from how long ago that was.
func (s *Server) clockOf(t *locktable.Table) time.Duration {
	if clock, leads := s.o.LocalLeader.Clock(); leads {
		return clock
	}
	return t.Clock()
}

// count tells how many connections there are, in the order in which that changes.
func (s *Server) count() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.o.Events.Connections != nil {
		nodes := s.admission.Nodes()
		s.o.Events.Connections(len(s.streams)-nodes, nodes)
	}
}

func (s *Server) goodbye(code wire.Code) {
	if s.o.Events.Goodbye != nil {
		s.o.Events.Goodbye(code)
	}
}
