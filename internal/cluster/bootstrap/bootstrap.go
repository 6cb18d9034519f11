package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/incarnation"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// minPollBackoff and maxPollBackoff bound the backoff for polling other nodes during a bootstrap.
// waitLogInterval is the minimum time between log messages about the wait.
const (
	minPollBackoff  = 50 * time.Millisecond
	maxPollBackoff  = time.Second
	waitLogInterval = 10 * time.Second
)

// ErrWiped is wrapped by the error that stops a node when another cluster expects a member at the
// node's address. The node has probably lost its data, and must not run a new cluster.
var ErrWiped = errors.New("this node was wiped")

// errEmptyDirectory is the reason why a node with Options.WaitsForInit creates no cluster. A first
// start cannot be distinguished from a start without the volume.
var errEmptyDirectory = errors.New("the data directory is empty (is its volume mounted?)")

// bootstrap opens the log and the Raft port of a node. A node without a log joins a running
// cluster, and creates a new cluster only if it finds none.
//
// It runs after nodestore.LoadOrCreateIdentity, Store.OpenCheckpoint and replica.Open, and before
// raft.Start.
//
// The cluster's incarnation (a random ID) is written into the initial state, also when that state
// was restored from a backup. The incarnation therefore needs no Raft proposal, and no lock can be
// granted before it is set.
type bootstrap struct {
	Options
	nodeStore       nodestore.Store
	identity        *nodestore.Identity
	gossip          *membership.Gossip    // nil if gossip is disabled
	pendingInit     *initRequest          // pending "cluster init" request, or nil
	abortedClusters []nodestore.ClusterID // bootstraps that this node coordinated and aborted
	openedAt        time.Time             // when the Raft port was first opened
	whyNoCreation   error                 // why Expect is 0 despite the settings, or nil
	nextRecordCheck time.Time             // when Record is read again
}

// Options configures [Run].
type Options struct {
	Participant *Participant
	Finder      *Finder
	State       *replica.Replica
	// Transport configures the Raft transport. Run sets its Cluster, Self, Listener and Advertise
	// fields.
	Transport  tcp.Options
	Listen     func(ctx context.Context, address string) (net.Listener, error)
	ListenRaft string
	// Advertise returns the address at which other nodes reach the Raft listener.
	Advertise func(listenAddr net.Addr) string
	// Client is the advertised address of the client port.
	Client string
	// Build is the lockd version, for use in error messages.
	Build  string
	Logger *slog.Logger

	// NonVoter keeps the node a learner.
	NonVoter bool
	// Expect is the number of nodes that must discover each other before they create a cluster. If
	// it is 0, discovery creates a cluster only on an operator's request.
	Expect int
	// PermitFile, if set, is the path of a file from [NewPermit], which provides Expect once.
	PermitFile string
	// Record, if set, provides Expect until a cluster has been created. It is ignored if Expect or
	// PermitFile is set.
	Record Record
	// WaitsForInit makes a node with neither seeds nor an initial cluster list create its cluster
	// only on an operator's request. It does not apply to a restored node.
	WaitsForInit bool
	// TokenFloor has the same meaning as in lockd.Config.
	TokenFloor uint64
	// NoWait makes a restored cluster grant locks immediately. By default it first waits until the
	// holds of the old cluster have expired; that period is called the embargo.
	NoWait bool
	// OnWait is called with the reason each time the node has to keep waiting for a cluster.
	OnWait func(error)
}

// Run joins or creates the node's cluster. It blocks until all required nodes have responded, a
// fatal error occurs or ctx is done.
func Run(ctx context.Context, o Options) (*Result, error) {
	b := &bootstrap{
		Options:   o,
		nodeStore: o.Participant.nodeStore,
		identity:  o.Participant.identity,
		gossip:    o.Participant.gossip,
	}
	if o.WaitsForInit {
		b.whyNoCreation = errEmptyDirectory
	}
	b.limitCreation()
	return b.run(ctx)
}

// Result contains the resources and the configuration that are needed to start Raft.
type Result struct {
	Identity  nodestore.Identity
	Transport *tcp.Transport
	Address   string // advertised address of Transport
	Log       raft.Storage
	Voters    []raft.Peer
	Detail    peers.Detail // the node's response to probes
	Monitor   *Monitor     // must run once Raft has started
}

// Close closes the transport and the log. It is needed only if they are not handed over to Raft.
func (r *Result) Close() error { return errors.Join(r.Transport.Close(), r.Log.Close()) }

func (b *bootstrap) run(ctx context.Context) (_ *Result, err error) {
	listener, err := b.Listen(ctx, b.ListenRaft)
	if err != nil {
		return nil, fmt.Errorf("listen on the Raft port: %w", err)
	}
	p, err := b.startTransport(newHandoffListener(listener))
	if err != nil {
		return nil, err
	}
	b.openedAt = time.Now()
	defer func() {
		if err != nil {
			err = errors.Join(err, p.transport.Close())
		}
		b.completeInit(err) // a nil error means that the cluster exists
	}()
	if err := b.updateGossipMeta(p.advertise); err != nil {
		return nil, err
	}
	if b.identity.Restored != nil && !b.identity.Bootstrapped {
		if err := b.saveFormerMembers(p.advertise); err != nil {
			return nil, err
		}
		stop := b.startInvitations(ctx, p)
		defer stop()
	}
	voters, err := b.resolveCluster(ctx, p)
	if err != nil {
		return nil, err
	}
	result := &Result{Identity: *b.identity, Transport: p.transport, Address: p.advertise, Voters: voters}
	result.Monitor = b.newMonitor(p)
	if !b.identity.Bootstrapped && !b.identity.Joins && len(b.identity.Members) == 0 && b.State.AppliedIndex() == 0 {
		result.Monitor.stopOnConflictUntil = time.Now().Add(conflictStopPeriod)
	}
	if b.identity.Bootstrapped {
		result.Log, result.Voters, err = b.openLog()
	} else {
		result.Log, err = b.createLog(ctx, p, voters)
		result.Identity = *b.identity
	}
	if err != nil {
		return nil, err
	}
	result.Detail = b.publishStatus(p.transport, result.Voters)
	return result, b.updateGossipMeta(p.advertise)
}

// raftPort is an open Raft port and its advertised address.
type raftPort struct {
	listener  *handoffListener // closed by transport
	transport *tcp.Transport
	advertise string
}

// startTransport starts a transport with the cluster ID of the current identity. It takes ownership
// of listener.
func (b *bootstrap) startTransport(listener *handoffListener) (*raftPort, error) {
	o := b.Transport
	o.Cluster = b.identity.Cluster()
	o.Self = b.identity.Peer()
	o.Listener = listener
	o.Events.Misdirected = b.Finder.recordCaller
	o.Advertise = b.Advertise(listener.Addr())
	t, err := tcp.New(o)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	b.publishStatus(t, nil)
	return &raftPort{listener, t, o.Advertise}, nil
}

// restartTransport replaces the transport after the cluster ID has changed. The port stays open.
func (b *bootstrap) restartTransport(p *raftPort) error {
	listener := p.listener.handOff()
	if err := p.transport.Close(); err != nil {
		return errors.Join(err, listener.Close())
	}
	next, err := b.startTransport(listener)
	if err != nil {
		return err
	}
	*p = *next
	return nil
}

// publishStatus sets the status that the transport returns to probes.
func (b *bootstrap) publishStatus(t *tcp.Transport, voters []raft.Peer) peers.Detail {
	d := peers.Detail{
		Name: b.identity.Name, Client: b.Client, Nonce: b.identity.Nonce, Joins: b.identity.Joins, NonVoter: b.NonVoter,
		Restored: b.identity.Restored != nil,
	}
	for _, v := range voters {
		d.Voters = append(d.Voters, v.ID)
	}
	t.SetStatus(tcp.Status{Empty: !b.identity.Bootstrapped, Detail: d.Encode()})
	return d
}

// updateGossipMeta publishes this node's Raft address and cluster ID, if any, via gossip.
func (b *bootstrap) updateGossipMeta(raftAddress string) error {
	if b.gossip == nil {
		return nil
	}
	return b.gossip.SetSelf(func(m *membership.Meta) {
		m.Raft, m.Joining = raftAddress, b.identity.Joins && !b.identity.Admitted
		m.Expect = uint8(b.Expect)
		if b.identity.Bootstrapped {
			m.Cluster = b.identity.Cluster()
		}
	})
}

// resolveCluster finds or creates the cluster, by the method that the node's identity and
// configuration call for. It returns the initial voters if this node creates the cluster.
func (b *bootstrap) resolveCluster(ctx context.Context, p *raftPort) ([]raft.Peer, error) {
	switch {
	case b.identity.Bootstrapped:
		return nil, nil
	case !b.identity.Joins && len(b.identity.Members) > 0:
		return b.bootstrapStatic(ctx, p)
	case b.identity.BootstrapsAlone():
		return []raft.Peer{{ID: b.identity.Peer(), Address: p.advertise}}, b.waitToCreate(ctx, p)
	case !b.identity.ClusterID.IsZero():
		return nil, nil
	}
	// Abort a bootstrap that this node was coordinating when it last stopped.
	if plan := b.Participant.preparedPlan(); plan != nil && plan.Coordinator == b.identity.Peer() {
		if err := b.abort(plan); err != nil {
			return nil, err
		}
	}
	attempt := b.discoverOnce
	if len(b.Finder.config.Members) > 0 {
		attempt = b.joinListedOnce
	}
	var voters []raft.Peer
	err := b.poll(ctx, func() (waitErr, fatalErr error) { return attempt(ctx, p, &voters) })
	return voters, err
}

// createLog creates the node's log. The log is empty unless this node creates the cluster.
func (b *bootstrap) createLog(ctx context.Context, p *raftPort, voters []raft.Peer) (raft.Storage, error) {
	log, err := b.nodeStore.OpenLog(*b.identity)
	if err != nil {
		return nil, err
	}
	if b.identity.Bootstraps() {
		err = b.createCluster(log, voters, b.creationTime(ctx, p, voters))
	}
	if err == nil {
		err = b.Participant.commit()
	}
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// createCluster writes the cluster's first entry. The entry is not stored in any log; it is part of
// the initial state, which the other nodes receive as a snapshot.
func (b *bootstrap) createCluster(log raft.Storage, voters []raft.Peer, now time.Time) error {
	if r := b.identity.Restored; r != nil && b.State.AppliedIndex() < r.Index {
		return errors.Join(
			errors.New("the restored state is missing: "+restoreAdvice),
			b.State.Corruption())
	}
	var lastToken uint64
	b.State.View(func(t *locktable.Table) { lastToken = t.Counter() })
	initial, err := incarnation.NewCommand(b.identity.Restored, max(b.TokenFloor, lastToken), now)
	if err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	incarnation.SetCreator(initial, b.identity)
	if b.NoWait {
		initial.Wait = 0
	}
	meta, err := b.State.Bootstrap(raft.Config{Voters: voters}, initial)
	if err != nil {
		return err
	}
	b.Logger.Info("created the cluster", slog.Uint64("entry", uint64(meta.Index)), slog.Uint64("token", initial.Seed))
	return log.Write([]raft.Write{{Seq: 1, Reset: meta, Hard: raft.HardState{Term: meta.Term}}})
}

// openLog opens an existing log and returns the voters of its latest configuration.
func (b *bootstrap) openLog() (raft.Storage, []raft.Peer, error) {
	log, err := b.nodeStore.OpenLog(*b.identity)
	if err != nil {
		return nil, nil, err
	}
	config, err := b.loadConfig(log)
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	return log, config.Voters, nil
}

// loadConfig returns the latest configuration in the log. If the lock table is older than the start
// of the log, loadConfig tries to restore it from the checkpoint backup. If there is no usable
// backup, the node needs a snapshot from another node.
func (b *bootstrap) loadConfig(log raft.Storage) (raft.Config, error) {
	state, err := log.Load()
	if err != nil {
		return raft.Config{}, err
	}
	config := state.Base.Config
	if n := len(state.Configs); n > 0 {
		if config, err = raft.DecodeConfig(state.Configs[n-1].Index(), state.Configs[n-1].Data()); err != nil {
			return raft.Config{}, err
		}
	}
	if b.State.Mark().Index >= state.Base.Index {
		return config, nil
	}
	if _, err := b.State.Recover(); err != nil {
		return raft.Config{}, err
	}
	stateLost := b.State.Mark().Index < state.Base.Index
	if stateLost && len(config.Voters) == 1 && config.IsVoter(b.identity.Peer()) {
		return raft.Config{}, errors.Join(ErrStateLost, b.State.Corruption())
	}
	return config, nil
}

// ErrStateLost is returned if the only voter of a cluster has lost its state.
var ErrStateLost = errors.New("this node's state is lost and cannot be rebuilt from its log or from another node: " +
	restoreAdvice)

// restoreAdvice keeps the data directory in place, because a supervisor would otherwise restart the
// node as an empty cluster.
const restoreAdvice = `stop the service, and run "lockd snapshot restore FILE --replace"`

// poll calls attempt with exponential backoff until it succeeds or fails permanently. An attempt
// returns waitErr if it should be retried and fatalErr if it should not. The reason for waiting is
// logged periodically.
func (b *bootstrap) poll(ctx context.Context, attempt func() (waitErr, fatalErr error)) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	var lastLog time.Time
	for backoff := minPollBackoff; ; backoff = min(2*backoff, maxPollBackoff) {
		waitErr, fatalErr := attempt()
		if waitErr == nil || fatalErr != nil {
			return fatalErr
		}
		b.OnWait(waitErr)
		if now := time.Now(); now.Sub(lastLog) >= waitLogInterval && !errors.Is(waitErr, errListening) {
			b.Logger.Info("waiting for the cluster to form", slog.Any("wait", waitErr))
			lastLog = now
		}
		timer.Reset(backoff)
		if errors.Is(waitErr, errListening) {
			timer.Reset(max(minPollBackoff, listenPeriod-time.Since(b.openedAt)))
		}
		select {
		case <-timer.C:
		case req := <-b.Participant.initRequests:
			b.completeInit(errors.New("superseded by a newer request to create a cluster"))
			b.pendingInit = &req
		case <-ctx.Done():
			return fmt.Errorf("%w while waiting for the cluster to form: %w", context.Cause(ctx), waitErr)
		}
	}
}
