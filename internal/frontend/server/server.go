package server

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/link"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/reads"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/frontend/server/subscription"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Server serves the client port of a node. The package documentation describes its inputs.
type Server struct {
	replica  *local.Replica
	requests *request.Tracker
	meter    *overload.Meter
	workers  *conn.Workers

	policy        *policy.Policy
	subscriptions *subscription.Hub
	watches       *watchService
	router        *link.Router
	keepAlives    *link.Batcher
	commands      *command.Pipeline
	peers         *link.Peers
	history       *lockhistory.Service
	reads         *reads.Service
	disks         *diskMonitor
	clients       *clientSet
	listener      *listener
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
	node, tracer := &opts.Node, request.NewTracer(opts.Tracer, opts.ID())
	s := &Server{
		replica:       local.NewReplica(opts.State, opts.Raft, opts.LocalLeader),
		requests:      request.NewTracker(),
		meter:         &overload.Meter{SyncTime: opts.SyncTime},
		workers:       conn.NewWorkers(),
		subscriptions: subscription.NewHub(opts.State, opts.Limits.Lives, opts.Logger), // Lives counts sessions
	}
	s.policy = policy.New(policy.Options{
		Replica: s.replica, Access: opts.Access, CurrentTLS: opts.CurrentTLS, Audit: opts.Events.Audit,
	})
	s.clients = &clientSet{opts: &opts, replica: s.replica, meter: s.meter, clients: make(map[*client]struct{})}
	s.router = link.NewRouter(link.Options{
		Node: node, Replica: s.replica, Requests: s.requests, Logger: opts.Logger,
		Dial: opts.Dial, Workers: s.workers, Limits: opts.Limits.link(), SyncTime: opts.SyncTime,
		OnForward: opts.Events.Forwarded, OnDiskStall: s.clients.notifyDiskStall,
	})
	s.keepAlives = link.NewBatcher(s.router, opts.Events.KeepAlives, s.clients.notifyNoQuorum)
	s.commands = command.NewPipeline(command.Options{
		Router: s.router, Replica: s.replica, Requests: s.requests, Meter: s.meter, Workers: s.workers, Tracer: tracer,
		JobPrefixes: opts.JobPrefixes, MaxPendingBytes: opts.Limits.PendingBytes,
		CheckGrowth: opts.CheckGrowth, Delayed: opts.Events.Delayed, IncompatibleMembers: opts.IncompatibleMembers,
	})
	s.peers = link.NewPeers(s.keepAlives, s.commands, s.meter)
	s.history = lockhistory.New(lockhistory.Options{
		Node: node.ID(), Store: opts.History, State: opts.State, ReadIndex: opts.Raft.Read,
		Clock: s.replica.ClockInView,
	})
	s.reads = reads.New(reads.Options{
		Node: node, Replica: s.replica, Router: s.router, Policy: s.policy, History: s.history,
		Diagnostics: opts.Diagnostics, JobPrefixes: opts.JobPrefixes,
	})
	s.watches = &watchService{
		hub:     watch.NewHub(opts.Limits.Watchers, opts.State.View, s.replica.Clock),
		workers: conn.NewWorkers(), replica: s.replica,
	}
	s.disks = &diskMonitor{
		node: node, replica: s.replica, requests: s.requests, meter: s.meter, logger: opts.Logger,
		keepAlives: s.keepAlives, peers: s.peers, clients: s.clients,
	}
	s.listener = newListener(&opts, s.workers, s.peers, &clientHandler{
		opts: &opts, replica: s.replica, requests: s.requests, tracer: tracer, clients: s.clients,
		admission: admission.NewController[*conn.Stream](opts.Limits.Connections),
		buffers:   conn.NewBudget(opts.Limits.BufferBytes),
		policy:    s.policy, subscriptions: s.subscriptions, keepAlives: s.keepAlives, commands: s.commands,
		reads: s.reads, watches: s.watches,
	})
	return s, nil
}

// Run accepts and serves connections until ctx is done. It then closes all connections and waits
// for its goroutines to exit. It returns an error only if the listener fails. Run may be called
// only once.
func (s *Server) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s.replica.SetPublished(max(s.replica.Published(), uint64(s.replica.AppliedIndex())))
	s.replica.View(s.replica.NoteTable)
	s.watches.hub.SkipTo(s.replica.Published())
	var wg sync.WaitGroup
	wg.Go(func() { s.router.Run(ctx, s.keepAlives) })
	wg.Go(func() { s.keepAlives.Run(ctx) })
	wg.Go(func() { s.disks.run(ctx) })
	wg.Go(func() { s.listener.buffers.Run(ctx) })
	wg.Go(func() { s.watches.run(ctx) })
	wg.Go(func() { s.listener.acceptInProcess(ctx) })
	wg.Go(func() { s.history.Run(ctx) })
	for range conn.WorkerCount() {
		wg.Go(func() { s.workers.Run(ctx) })
	}
	err := s.listener.accept(ctx)
	cancel()
	s.listener.closeStreams()
	s.commands.Stop()
	s.workers.Stop()
	s.watches.workers.Stop()
	wg.Wait()
	s.listener.wait()
	s.reads.Wait()
	s.keepAlives.Stop()
	return err
}

// Drain shuts the server down gracefully. It rejects new connections and requests, waits for the
// requests in flight, and then sends a Goodbye on every connection. It returns nil once all
// connections are closed, or the cause of ctx if that is done first. Run continues until its own
// context is done.
func (s *Server) Drain(ctx context.Context) error { return s.listener.drain(ctx) }

// Applied publishes the effects and events of a log entry to subscribers and watchers. It must be
// called for every entry, in log order. It does not block.
func (s *Server) Applied(a replica.Applied) {
	s.subscriptions.Publish(a)
	s.replica.NoteTable(a.Table)
	if a.Account != "" {
		s.policy.RecordApplied(a.Account)
	}
	if a.AcquiresOrReleases {
		s.meter.RecordApplied()
	}
	s.history.Record(a)
	s.watches.hub.Publish(uint64(a.Index), a.Table.Clock(), a.Events)
	s.replica.SetPublished(uint64(a.Index))
	s.requests.NoteActivity()
}

// SnapshotInstalled notifies the server that a snapshot has replaced the state. The events of the
// skipped entries are lost, so watchers receive a resync and the lock history is reset. Clients
// with a session or a lease are disconnected; they reconnect and retry their pending requests. That
// is simpler than deriving the missed events by comparing the old and new states.
func (s *Server) SnapshotInstalled() {
	s.clients.each(func(c *client) {
		if c.events.HasTopics() {
			c.Shutdown(conn.NewCloseError(wire.OutOfSync,
				"node installed a snapshot and may have missed events of the session"))
		}
	})
	var index uint64
	s.replica.View(func(t *locktable.Table) {
		s.replica.NoteTable(t)
		index, _ = t.Index() // State.AppliedIndex advances only after this method returns
	})
	s.history.Reset()
	s.subscriptions.Reset()
	s.watches.hub.Reset(index)
	s.replica.SetPublished(index)
}

// SetSoftState notifies the server of the current Raft role and leader. It must not be called
// concurrently.
func (s *Server) SetSoftState(state raft.SoftState) {
	leader := state.Leader
	if state.Role == raft.Leader {
		leader = s.clients.opts.PeerID
	}
	changed := s.clients.setLeader(leader)
	s.router.SetLeader(leader)
	s.history.SetSoftState(state)
	if changed {
		s.Announce()
	}
}

// Announce sends the current leader and node list to all clients.
func (s *Server) Announce() { s.clients.announce() }

// DeliverKeepAlives accepts the keepalive responses of the local leader, from any goroutine.
func (s *Server) DeliverKeepAlives(clock time.Duration, responses []session.Response) {
	s.keepAlives.Deliver(clock, responses)
}

// SetMembers sets the Raft configuration. Only its members may forward commands and keepalives.
func (s *Server) SetMembers(c raft.Config) { s.peers.SetMembers(c) }

// SetRemoved notifies the server that this node is no longer a member, so that its state is stale.
// The server disconnects all clients with the given reason, which makes them try another node. From
// then on it handles only Status requests, which admin commands need to find the node. Calling
// SetRemoved with nil resumes normal service.
func (s *Server) SetRemoved(reason error) { s.clients.setRemoved(reason) }

// AccessChanged must be called when Options.Access starts to return new rules. The rules apply to
// all later requests, including those on open connections.
func (s *Server) AccessChanged() {
	for _, c := range s.clients.list() {
		c.recheckAccess()
	}
}

// Pools returns this node's copy of all pools; see [reads.Service.Pools].
func (s *Server) Pools() []locktable.PoolStatus { return s.reads.Pools() }

// DialInProcess connects to the server without using the network or TLS. It acts on behalf of a
// client of another port, which has the given address and verified certificate names. It blocks
// until the server accepts the connection or ctx is done.
func (s *Server) DialInProcess(ctx context.Context, remoteAddr net.Addr, certNames []string) (net.Conn, error) {
	clientSide, serverSide := net.Pipe()
	select {
	case s.listener.inProcess <- &inProcessConn{serverSide, remoteAddr, certNames}:
		return clientSide, nil
	case <-ctx.Done():
		_ = clientSide.Close()
		_ = serverSide.Close()
		return nil, context.Cause(ctx)
	}
}
