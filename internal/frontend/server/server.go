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
	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
)

// Server serves the client port of a node. The package documentation describes its inputs.
type Server struct {
	opts          Options
	clientLimits  conn.Limits
	nodeLimits    conn.Limits // for connections between nodes
	subscriptions *subscriptions
	blockers      blockers
	watches       *watch.Hub
	acquisitions  *overload.Gate[commandKey, *command]
	load          overload.Meter
	commands      *fairqueue.Queue[*command]
	forwarder     forwarder
	keepAlives    keepAliveBatcher
	workers       *conn.Workers
	watchWorkers  *conn.Workers // separate from workers, so that watchers cannot delay other clients
	freshness     freshness
	leaderClock   leaderClock
	admission     *admission.Controller[*conn.Stream]
	buffers       *conn.Budget
	history       *lockhistory.Service
	quotas        quota.Tracker
	members       members
	dialFailures  dialFailures

	wg           sync.WaitGroup // tracks all goroutines that Run starts
	handshakes   chan struct{}  // semaphore for concurrent TLS handshakes
	appliedIndex atomic.Uint64  // index of the last entry whose events were published
	appliedTime  atomic.Int64   // cluster time of the last applied entry
	pendingBytes atomic.Int64   // total size of the commands in flight
	inFlight     atomic.Int64   // number of requests in flight
	version      atomic.Uint64  // applied cluster version
	draining     atomic.Bool
	hasClients   atomic.Bool                     // clients is not empty; written with mu held
	removed      atomic.Pointer[conn.CloseError] // see SetRemoved; written with mu held
	inProcess    chan *inProcessConn             // connections from DialInProcess
	// connClosed signals that a connection has closed. It has capacity 1.
	connClosed    chan struct{}
	drainProgress chan struct{} // signals progress to Drain; capacity 1
	activity      chan struct{} // wakes monitorDisks; capacity 1

	deferredReleases atomic.Int64 // see maxDeferredReleases

	mu      sync.Mutex // guards the fields below
	streams map[*conn.Stream]struct{}
	clients map[*client]struct{}
	leader  raft.PeerID
}

// New returns a server. It accepts no connections until [Server.Run] is called, but it already
// processes notifications such as [Server.Applied].
func New(opts Options) (*Server, error) {
	if err := opts.validate(); err != nil {
		return nil, err
	}
	opts.Limits = opts.Limits.withDefaults()
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	limits := conn.Limits{
		QueueBytes:   opts.Limits.QueueBytes,
		BodyTimeout:  opts.Limits.BodyTimeout,
		WriteTimeout: opts.Limits.WriteTimeout,
		IdleTimeout:  opts.Limits.IdleTimeout,
	}
	s := &Server{
		opts:          opts,
		clientLimits:  limits,
		nodeLimits:    limits,
		subscriptions: newSubscriptions(opts.Limits.Lives), // Lives limits sessions per connection
		workers:       conn.NewWorkers(),
		watchWorkers:  conn.NewWorkers(),
		admission:     admission.NewController[*conn.Stream](opts.Limits.Connections),
		buffers:       conn.NewBudget(opts.Limits.BufferBytes),
		handshakes:    make(chan struct{}, maxHandshakes),
		inProcess:     make(chan *inProcessConn),
		connClosed:    make(chan struct{}, 1),
		drainProgress: make(chan struct{}, 1),
		activity:      make(chan struct{}, 1),
		streams:       make(map[*conn.Stream]struct{}),
		clients:       make(map[*client]struct{}),
	}
	s.nodeLimits.IdleTimeout, s.nodeLimits.QueueBytes = 0, max(opts.Limits.QueueBytes, 16*wire.MaxFrameSize)
	s.watches = watch.NewHub(opts.Limits.Watchers, opts.State.View, s.clock)
	s.load.SyncTime = opts.SyncTime
	s.acquisitions = overload.New(s.admitAcquisition)
	s.commands = fairqueue.New(s.dispatch)
	s.forwarder.init(s)
	s.keepAlives.init(s)
	s.history = lockhistory.New(lockhistory.Options{
		Node: s.nodeID(), Store: opts.History, State: opts.State, ReadIndex: opts.Raft.Read, Clock: s.clockInView,
	})
	// Set the epoch slightly in the past, because an offset of zero from it means "unknown".
	s.freshness.epoch = time.Now().Add(-time.Nanosecond)
	return s, nil
}

// Run accepts and serves connections until ctx is done. It then closes all connections and waits
// for its goroutines to exit. It returns an error only if the listener fails. Run may be called
// only once.
func (s *Server) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s.appliedIndex.Store(max(s.appliedIndex.Load(), uint64(s.opts.State.AppliedIndex())))
	s.loadState()
	s.watches.SkipTo(s.appliedIndex.Load())
	s.wg.Go(func() { s.forwarder.run(ctx) })
	s.wg.Go(func() { s.keepAlives.run(ctx) })
	s.wg.Go(func() { s.monitorDisks(ctx) })
	s.wg.Go(func() { s.buffers.Run(ctx) })
	s.wg.Go(func() { s.watches.Run(ctx) })
	s.wg.Go(func() { s.watchWorkers.Run(ctx) })
	s.wg.Go(func() { s.sendWatchProgress(ctx) })
	s.wg.Go(func() { s.acceptInProcess(ctx) })
	s.wg.Go(func() { s.history.Run(ctx) })
	for range conn.WorkerCount() {
		s.wg.Go(func() { s.workers.Run(ctx) })
	}
	stopCloseOnCancel := context.AfterFunc(ctx, func() { _ = s.opts.Listener.Close() })
	err := s.accept(ctx)
	stopCloseOnCancel()
	_ = s.opts.Listener.Close() // may already be closed
	cancel()
	s.closeStreams()
	s.commands.Stop()
	s.workers.Stop()
	s.watchWorkers.Stop()
	s.wg.Wait()
	s.keepAlives.stop()
	return err
}

// HasClients reports whether any client is connected. It acquires no mutex.
func (s *Server) HasClients() bool { return s.hasClients.Load() }

// HasSubscribers reports whether any client receives the events of a session, a lease or a watch.
// It acquires no mutex.
func (s *Server) HasSubscribers() bool { return s.subscriptions.inUse.Load() || s.watches.Len() > 0 }

// nodeID returns the ID of this node.
func (s *Server) nodeID() uint64 { return uint64(s.opts.PeerID.Node) }

// closeStreams closes every connection.
func (s *Server) closeStreams() {
	s.draining.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream := range s.streams {
		stream.Close()
		// Close has no effect on a stream that has already written its Goodbye.
		_ = conn.Unwrap(stream.NetConn()).Close()
	}
}

// Drain shuts the server down gracefully. It rejects new connections and requests, waits for the
// requests in flight, and then sends a Goodbye on every connection. It returns nil once all
// connections are closed, or the cause of ctx if that is done first. Run continues until its own
// context is done.
func (s *Server) Drain(ctx context.Context) error {
	s.draining.Store(true)
	_ = s.opts.Listener.Close() // accept now blocks until its context is done
	err := s.waitUntil(ctx, func() bool { return s.inFlight.Load() == 0 })
	s.mu.Lock()
	for stream := range s.streams {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return s.waitUntil(ctx, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.streams) == 0
	})
}

func (s *Server) waitUntil(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-s.drainProgress:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// notifyDrain makes Drain check its condition again.
func (s *Server) notifyDrain() {
	if s.draining.Load() {
		signal(s.drainProgress)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// Applied publishes the effects and events of a log entry to subscribers and watchers. It must be
// called for every entry, in log order. It does not block.
func (s *Server) Applied(a replica.Applied) {
	s.blockers.record(a)
	if len(a.Effects) > 0 {
		s.subscriptions.publish(a, &s.blockers)
	}
	s.blockers.forget(a)
	s.noteTable(a.Table)
	if a.Account != "" {
		s.quotas.RecordApplied(a.Account)
	}
	if a.AcquiresOrReleases {
		s.load.RecordApplied()
	}
	s.history.Record(a)
	s.watches.Publish(uint64(a.Index), a.Table.Clock(), a.Events)
	s.appliedIndex.Store(uint64(a.Index))
	signal(s.activity)
}

// SnapshotInstalled notifies the server that a snapshot has replaced the state. The events of the
// skipped entries are lost, so watchers receive a resync and the lock history is reset. Clients
// with a session or a lease are disconnected; they reconnect and retry their pending requests. That
// is simpler than deriving the missed events by comparing the old and new states.
func (s *Server) SnapshotInstalled() {
	s.eachClient(func(c *client) {
		if s.subscriptions.hasTopics(c) {
			c.Shutdown(conn.NewCloseError(wire.OutOfSync,
				"node installed a snapshot and may have missed events of the session"))
		}
	})
	s.loadState()
	// State.AppliedIndex advances only after this method returns, so read the index from the lock
	// table.
	var index uint64
	s.opts.State.View(func(t *locktable.Table) { index, _ = t.Index() })
	s.history.Reset()
	s.blockers = blockers{}
	s.watches.Reset(index)
	s.appliedIndex.Store(index)
}

// loadState reads the cluster version and the cluster time from the state. The version never
// decreases.
func (s *Server) loadState() {
	s.opts.State.View(s.noteTable)
}

// noteTable copies the values that requests need without locking the table.
func (s *Server) noteTable(t *locktable.Table) {
	s.version.Store(max(s.version.Load(), t.Version()))
	s.appliedTime.Store(int64(t.Clock()))
}

// SetSoftState notifies the server of the current Raft role and leader. It must not be called
// concurrently.
func (s *Server) SetSoftState(state raft.SoftState) {
	leader := state.Leader
	if state.Role == raft.Leader {
		leader = s.opts.PeerID
	}
	s.mu.Lock()
	changed := s.leader != leader
	s.leader = leader
	s.mu.Unlock()
	if changed && !leader.IsZero() {
		s.leaderClock.reset()
	}
	if changed {
		s.dialFailures.reset(leader)
	}
	s.forwarder.setLeader(leader)
	s.history.SetSoftState(state)
	if changed {
		s.Announce()
	}
}

// Announce sends the current leader and node list to all clients.
func (s *Server) Announce() {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.nodeListLocked()
	s.load.SetNodes(len(list.Nodes))
	frame, err := wire.Append(nil, list)
	if err != nil {
		s.opts.Logger.Error("failed to encode node list", "error", err)
		return
	}
	for c := range s.clients {
		c.SendFrames(frame, true)
	}
}

func (s *Server) eachClient(f func(*client)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		f(c)
	}
}

// clock returns the current cluster time on the leader, and the last applied cluster time on other
// nodes.
func (s *Server) clock() time.Duration {
	if clock, isLeader := s.opts.LocalLeader.Clock(); isLeader {
		return clock
	}
	return s.appliedClock()
}

// appliedClock returns the cluster time of the last applied entry.
func (s *Server) appliedClock() time.Duration { return time.Duration(s.appliedTime.Load()) }

// clockInView is like clock, for callers that are already within State.View.
func (s *Server) clockInView(t *locktable.Table) time.Duration {
	if clock, isLeader := s.opts.LocalLeader.Clock(); isLeader {
		return clock
	}
	return t.Clock()
}

// reportConnections reports the number of connections. It holds mu during the callback, so that the
// reports arrive in order.
func (s *Server) reportConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opts.Events.Connections != nil {
		nodes := s.admission.NodeConnections()
		s.opts.Events.Connections(len(s.streams)-nodes, nodes)
	}
}

func (s *Server) reportGoodbye(code wire.Code) {
	if s.opts.Events.Goodbye != nil {
		s.opts.Events.Goodbye(code)
	}
}
