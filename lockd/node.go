package lockd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/buildinfo"
	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/budget"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/storage/recovery"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/session"
)

// raftHandle wraps the raft.Node. Components that depend on Raft must be created before Raft is
// started, so they receive a pointer to the handle, which is filled in later.
type raftHandle struct{ *raft.Node }

// node holds the components of a running Server, in the order of their creation.
type node struct {
	config    *Config
	log       *slog.Logger
	metrics   *metrics.Metrics
	bootID    uint64
	startTime time.Time
	fail      context.CancelCauseFunc // stops the node immediately

	nodeStore   nodestore.Store
	id          nodestore.Identity // the cluster fields are set by join
	peerID      raft.PeerID        // equal to id.Peer()
	checkpoints checkpoint.Store
	state       *replica.Replica
	budget      *budget.State
	history     *historystore.Store // nil if the durable history is turned off
	historyCopy historyCopy

	clientListener, httpListener net.Listener
	access                       *access.File // nil without access rules
	api                          *httpapi.API
	directory                    *peers.Directory
	gossip                       *membership.Gossip // nil if gossip is disabled

	clientTLS       *tls.Config // nil if the client port has no TLS or its listener handles TLS
	insecureClients tlsmux.Clients
	tlsMismatches   tcp.MismatchLog

	initRequests  bootstrap.InitRequests
	initRequested atomic.Bool
	finder        *bootstrap.Finder
	monitor       *bootstrap.Monitor     // nil until the node has joined
	participant   *bootstrap.Participant // set at the start of join
	bootstrapErr  lastError              // why the node has not joined yet
	opened        chan struct{}          // closed when open has succeeded

	transport   *tcp.Transport
	raftAddress string // advertised Raft address
	leader      *leader.Leader
	disk        *budget.Disk
	clients     *server.Server
	raft        raftHandle
	relays      *relay.Transport // wraps transport
	relayPolicy relayPolicy
	role        *cluster.RoleTracker
	cluster     *cluster.Node
	joined      chan struct{} // closed when all fields above are set
	upgraded    chan struct{} // see awaitVersion

	mu        sync.Mutex // guards addresses
	addresses Addresses
}

func newNode(c *Config, fail context.CancelCauseFunc) *node {
	n := &node{
		config:       c,
		bootID:       rand.Uint64(),
		startTime:    time.Now(),
		fail:         fail,
		role:         cluster.NewRoleTracker(),
		initRequests: make(bootstrap.InitRequests),
		opened:       make(chan struct{}),
		upgraded:     make(chan struct{}),
		joined:       make(chan struct{}),
	}
	if c.Logger != nil {
		n.log = slog.New(peerNameHandler{Handler: c.Logger.Handler(), peerName: n.peerName})
	}
	return n
}

// open loads the node's stored data and opens the client, HTTP and gossip ports. It runs before
// join so that the addresses can be advertised to other nodes.
func (n *node) open(ctx context.Context) (err error) {
	if err := host.CheckMemoryLimits(); err != nil {
		return err
	}
	if n.metrics, err = metrics.New(n.config.MeterProvider, n.config.LockClasses); err != nil {
		return err
	}
	if n.nodeStore, err = openNodeStore(n.config); err != nil {
		return err
	}
	if n.id, err = nodestore.LoadOrCreateIdentity(n.nodeStore, n.config.identityConfig()); err != nil {
		return err
	}
	n.peerID = n.id.Peer()
	// id.Joins can be set even without Config.Join: other nodes will join a recovered node. Such a
	// node must have dialable addresses too.
	if n.id.Joins && len(n.config.InitialCluster) == 0 {
		err := errors.Join(checkAdvertised("AdvertiseRaft", n.config.AdvertiseRaft, n.config.ListenRaft),
			checkAdvertised("AdvertiseClient", n.config.AdvertiseClient, n.config.ListenClient))
		if err != nil {
			return err
		}
	}
	n.history = n.config.openHistory(n.id.Restored)
	if n.checkpoints, err = n.nodeStore.OpenCheckpoint(n.id, n.log); err != nil {
		return err
	}
	n.state, err = replica.Open(replica.Options{
		Store:       n.checkpoints,
		Logger:      n.log,
		Events:      n.metrics.ReplicaEvents(),
		Applied:     n.onApplied,
		Installed:   n.onSnapshotInstalled,
		BackupBytes: n.config.volumeLimits().LogPerBackup,
	})
	if err != nil {
		return err
	}
	if n.id.Retired != "" { // checked now, because the advice depends on the stored membership
		return &retiredError{n.id.Retired}
	}
	if err := n.id.CheckMembers(n.config.identityConfig(), len(n.state.Mark().Config.Peers())); err != nil {
		return err
	}
	n.budget = budget.NewState(n.config.maxState(), n.state.View)
	if err := n.listen(ctx); err != nil {
		return err
	}
	if err := n.openAccess(); err != nil {
		return err
	}
	n.applyTLSMode()
	if n.config.waitsForInit() && !n.id.Bootstrapped && n.id.Restored == nil {
		n.clientListener = server.NewWaitingListener(n.clientListener, n.clientTLS, n.initAdvice)
	}
	n.openAPI()
	self := wire.Node{ID: uint64(n.id.ID), Name: n.id.Name, Address: n.advertisedClient(), Voter: !n.id.Joins}
	listed := slices.Concat(n.id.Members, storedMembers(n.config.InitialCluster))
	n.directory = peers.NewDirectory(self, n.id.ClusterName, listed)
	if err := n.openGossip(ctx); err != nil {
		return err
	}
	n.finder = n.config.newFinder(n.gossip)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses.Client = n.clientListener.Addr().String()
	if n.gossip != nil {
		n.addresses.Gossip = n.gossip.Address().String()
	}
	if n.httpListener != nil {
		n.addresses.HTTP = n.httpListener.Addr().String()
	}
	close(n.opened)
	return nil
}

// listen opens the client and HTTP ports.
func (n *node) listen(ctx context.Context) (err error) {
	if n.clientListener, err = n.config.Listen(ctx, n.config.ListenClient); err != nil {
		return fmt.Errorf("listen on the client port: %w", err)
	}
	if n.config.AdvertiseClient == "" && isWildcard(n.clientListener.Addr().String()) {
		n.log.Info("listening on all interfaces and advertising this address; set --advertise-client to override it",
			slog.String("client", n.advertisedClient()))
	}
	if n.config.ListenHTTP != Off {
		if n.httpListener, err = n.config.Listen(ctx, n.config.ListenHTTP); err != nil {
			return fmt.Errorf("listen on the HTTP port: %w", err)
		}
	}
	return nil
}

func openNodeStore(c *Config) (nodestore.Store, error) {
	if c.Memory {
		return cmp.Or(c.Disk, &MemoryDisk{}).store.Open()
	}
	if err := recovery.CheckInterrupted(c.DataDir); err != nil {
		return nil, err
	}
	dir, err := nodestore.OpenDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	// Check again now that the directory is locked, because a concurrent restore or recovery may
	// have been interrupted since the first check.
	if err := recovery.CheckInterrupted(c.DataDir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	if err := recovery.DiscardStaged(c.DataDir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	if err := nodestore.CheckOwners(c.DataDir); err != nil { // a node can run without its history, for example
		c.Logger.Warn("data directory has files with the wrong owner", slog.Any("error", err))
	}
	if dir.InsecurePerm != 0 {
		c.Logger.Warn("data directory is owned by another user and is accessible to other users",
			slog.String("path", dir.Path), slog.String("mode", dir.InsecurePerm.String()))
	}
	return dir, nil
}

// close releases the resources that open acquired.
func (n *node) close() error {
	var err error
	for _, l := range []net.Listener{n.clientListener, n.httpListener} {
		if l != nil {
			if e := l.Close(); !errors.Is(e, net.ErrClosed) {
				err = errors.Join(err, e)
			}
		}
	}
	if n.history != nil {
		n.history.Close()
	}
	if n.checkpoints != nil {
		err = errors.Join(err, n.checkpoints.Close())
	}
	if n.nodeStore != nil {
		err = errors.Join(err, n.nodeStore.Close())
	}
	return err
}

// join finds or creates the node's cluster and starts Raft. It blocks until all nodes that are
// required to create the cluster are available.
func (n *node) join(ctx context.Context) error {
	id := n.id
	n.participant = bootstrap.NewParticipant(n.nodeStore, &id, n.initRequests, n.gossip)
	result, err := bootstrap.Run(ctx, bootstrap.Options{
		Participant: n.participant,
		Finder:      n.finder,
		NonVoter:    n.config.NonVoter,
		State:       n.state,
		Logger:      n.log,
		Transport: tcp.Options{
			Boot:            n.bootID,
			Seed:            n.bootID,
			Dial:            n.config.Dial,
			TLS:             n.config.raftTLS(),
			Answer:          n.handlePeerRequest,
			Logger:          n.log,
			AcceptPlaintext: n.config.acceptsPlaintextNodes(),
			DialPlaintext:   n.config.TLSMode == TLSAllow,
			Mismatches:      &n.tlsMismatches,
			Events:          tcp.Events{Clone: n.onCloneDetected, Refused: n.onConnectionRejected},
		},
		Listen:       n.config.Listen,
		ListenRaft:   n.config.ListenRaft,
		Advertise:    n.advertisedRaft,
		Client:       n.advertisedClient(),
		Build:        version(),
		Expect:       n.config.BootstrapExpect,
		PermitFile:   n.config.BootstrapFile,
		Record:       n.config.BootstrapRecord,
		TokenFloor:   n.config.TokenFloor,
		NoWait:       n.config.NoWait,
		WaitsForInit: n.config.waitsForInit(),
		OnWait:       n.bootstrapErr.set,
	})
	if err != nil {
		return err
	}
	n.id = result.Identity
	n.transport = result.Transport
	n.raftAddress = result.Address
	n.monitor = result.Monitor
	if err := n.createComponents(result); err != nil {
		return errors.Join(err, result.Close())
	}
	self := n.id.Peer()
	n.relayPolicy.mode = n.config.Relay
	n.relays = relay.New(result.Transport, n.relayPolicy.options(self, n.bootID, n.config))
	n.raft.Node, err = raft.Start(raft.NodeOptions{
		Core: raft.Options{
			ID:              self,
			Seed:            uint64(self.Node) ^ self.Incarnation ^ n.bootID,
			Heartbeat:       n.config.Heartbeat,
			ElectionTimeout: n.config.ElectionTimeout,
			IgnoreHints:     n.config.NoFailureHints,
			CacheBytes:      4 << 20, // older entries are read from disk
			CacheEntries:    8192,
		},
		Engine: raft.EngineOptions{
			KeepEntries: max(n.config.LogRetention, 0),
			KeepBytes:   n.config.volumeLimits().LogRetained,
		},
		Storage:   n.metrics.Storage(result.Log),
		Transport: n.relays,
		Machine:   n.state,
		FastPath:  n.fastPath(),
		Events: raft.Events{
			Standing: n.onRoleChange, // soft state changes
			Slow:     n.onSlowWrite,
			Refused:  n.onLogWriteError,
			Snapshot: n.onSnapshotTransfer,
		},
	})
	if err != nil {
		return errors.Join(err, result.Close())
	}
	n.cluster = cluster.New(cluster.Options{
		Self:            self,
		Cluster:         n.id.Cluster(),
		Address:         n.raftAddress,
		Raft:            n.raft.Node,
		Leader:          n.leader,
		Transport:       n.transport,
		Gossip:          n.gossip,
		Directory:       n.directory,
		Role:            n.role,
		Relay:           n.relays.Relay,
		HasLinkFrom:     n.clients.HasLinkFrom,
		ProbeLink:       n.clients.ProbeLink,
		NodeInfo:        n.nodeInfo,
		Policy:          n.config.autopilotPolicy(),
		AdmissionErr:    n.config.checkAdmitsNodes(),
		InMemory:        n.config.Memory,
		ElectionTimeout: n.config.ElectionTimeout,
		Logger:          n.log,
	})
	n.mu.Lock()
	n.addresses.Raft = result.Transport.Addr().String()
	n.mu.Unlock()
	close(n.joined)
	return nil
}

// createComponents creates the components that Raft drives.
func (n *node) createComponents(result *bootstrap.Result) (err error) {
	n.leader = leader.New(leader.Options{
		Raft:      &n.raft,
		State:     n.state,
		Logger:    n.log,
		Events:    n.metrics.LeaderEvents(),
		WallClock: func(ctx context.Context) (time.Time, error) { return n.cluster.WallClock(ctx) },
		Respond: func(clock time.Duration, responses []session.Response) {
			n.clients.DeliverKeepAlives(clock, responses)
		},
	})
	n.directory.SetConfig(raft.Config{Voters: result.Voters})
	n.disk = budget.NewDisk(budget.DiskOptions{
		Dir:       n.config.DataDir,
		MinFree:   n.config.MinFree,
		Self:      n.id.Peer(),
		Successor: func(ctx context.Context) raft.PeerID { return n.cluster.Successor(ctx) },
		IsLeader:  n.isLeader,
		Directory: n.directory,
		Transport: result.Transport,
		Detail:    result.Detail,
		Logger:    n.log,
	})
	events := n.metrics.ServerEvents()
	if n.config.Audit != nil {
		events.Audit = n.auditClientRequest
	}
	n.clients, err = server.New(server.Options{
		Listener:            n.clientListener,
		TLS:                 n.clientTLS,
		CurrentTLS:          func() *tls.Config { return currentTLSConfig(n.config.ClientTLS) },
		Dial:                n.config.dialPeer,
		Cluster:             n.clusterIDs,
		Self:                n.directory.Self,
		PeerID:              n.id.Peer(),
		BootID:              n.bootID,
		Agent:               userAgent(),
		HTTP:                n.reportedHTTP(),
		State:               n.state,
		Raft:                &n.raft,
		LocalLeader:         n.leader,
		History:             n.history,
		JobPrefixes:         n.config.JobPrefixes,
		Nodes:               n.directory.Nodes,
		SyncTime:            n.nodeStore.SyncTime,
		CheckGrowth:         n.checkGrowth,
		CheckNode:           n.checkNode,
		Access:              n.rulesFunc(),
		Budgets:             n.reportBudgets,
		UpgradeError:        func() error { return n.cluster.UpgradeError() },
		IncompatibleMembers: func() []string { return n.cluster.IncompatibleMembers() },
		Limits:              n.config.limits(host.MaxOpenFiles()),
		Logger:              n.log,
		Tracer:              n.config.tracer(),
		Events:              events,
	})
	return err
}

// onApplied notifies the components of an applied entry. Like onSnapshotInstalled, it is called
// only after Raft has started, so all components exist.
func (n *node) onApplied(a replica.Applied) {
	n.budget.SetUsed(uint64(a.Table.Size()))
	n.leader.Applied(a)
	n.clients.Applied(a)
	n.metrics.Applied(a)
	if n.config.Applied != nil {
		n.config.Applied(newEntry(a))
	}
}

func (n *node) isLeader() bool { return n.role.Current().Role == raft.Leader }

func newEntry(a replica.Applied) Entry {
	e := Entry{Index: uint64(a.Index), Term: uint64(a.Term), Command: a.Data, Token: a.Table.Counter()}
	hash, _ := a.Table.Hash()
	binary.BigEndian.PutUint64(e.Hash[:8], hash[0])
	binary.BigEndian.PutUint64(e.Hash[8:], hash[1])
	return e
}

func (n *node) onSnapshotInstalled() {
	n.budget.Refresh()
	n.clients.SnapshotInstalled()
}

// onRoleChange passes a change of the Raft role to the components. It notifies the leader loop and
// the client port first, because they may have to stop serving.
func (n *node) onRoleChange(s raft.SoftState) {
	n.leader.SetSoftState(s)
	n.clients.SetSoftState(s)
	n.metrics.RoleChanged(s)
	n.role.Set(s)
}

func (n *node) onSlowWrite(elapsed time.Duration) {
	n.metrics.SlowWrite()
	n.log.Warn("slow log write", slog.Duration("took", elapsed))
}

func (n *node) onLogWriteError(err error) {
	if err == nil {
		n.log.Info("log writes resumed")
		return
	}
	n.log.Warn("log write failed; retrying", slog.Any("error", err))
}

func (n *node) onSnapshotTransfer(peer raft.PeerID, sent bool, err error) {
	n.metrics.Snapshot(sent, err)
	switch name := n.directory.Name(peer); {
	case err != nil:
		n.log.Warn("snapshot transfer failed; retrying", slog.String("node", name),
			slog.Bool("sent", sent), slog.Any("error", err))
	case sent:
		n.log.Info("snapshot sent", slog.String("to", name))
	default:
		n.log.Info("snapshot received", slog.String("from", name))
	}
}

// onCloneDetected logs that two processes are running as the same peer.
func (n *node) onCloneDetected(c tcp.Clone) {
	n.log.Error("two processes are running with copies of one data directory; rejected the newer one",
		slog.String("node", n.directory.Name(c.Peer)),
		slog.String("remote", c.Remote))
}

// onConnectionRejected stops the node if a peer rejected it as a clone. Otherwise the same voter
// could vote twice.
func (n *node) onConnectionRejected(r tcp.HandshakeError) {
	if r.Code == tcp.CodeClone {
		n.fail(fmt.Errorf("%w: %w", ErrClone, &r))
	}
}

// clusterIDs returns the cluster ID and incarnation, which clients compare when they reconnect.
func (n *node) clusterIDs() (cluster, incarnation [16]byte) {
	n.state.View(func(t *locktable.Table) { incarnation, _ = t.Incarnation() })
	return n.id.Cluster(), incarnation
}

// advertisedClient returns the advertised address of the client port.
func (n *node) advertisedClient() string {
	if a := n.config.AdvertiseClient; a != "" && !isWildcard(a) {
		return a
	}
	return dialableAddress(n.clientListener.Addr().String())
}

// advertisedRaft returns the advertised address of the Raft port.
func (n *node) advertisedRaft(listenAddr net.Addr) string {
	if n.config.AdvertiseRaft != "" {
		return n.config.AdvertiseRaft
	}
	for _, m := range n.config.InitialCluster {
		if m.Name == n.id.Name {
			return m.Raft
		}
	}
	return dialableAddress(listenAddr.String())
}

// expectsPeers reports whether other nodes are expected to connect to the Raft port.
func (n *node) expectsPeers() bool {
	return n.id.Joins || len(n.id.Members) > 1
}

func (n *node) listenAddresses() Addresses {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addresses
}

func version() string { return buildinfo.Read().Version }

func userAgent() string { return "lockd/" + version() }

func (n *node) writeSnapshot(ctx context.Context, w io.Writer) error {
	if !n.hasJoined() {
		return errJoining
	}
	_, err := n.state.Save(ctx, w)
	return err
}
