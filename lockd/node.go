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
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/budget"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/storage/recovery"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/session"
)

// member is the raft.Node, which is known only after its users have been made.
type member struct{ *raft.Node }

// node is a Server while it runs: its parts, in the order in which they come into being.
type node struct {
	config  *Config
	log     *slog.Logger
	metrics *metrics.Metrics
	boot    uint64
	started time.Time
	fail    context.CancelCauseFunc // ends the life of the node

	nodeStore nodestore.Store
	id        nodestore.Identity // join completes it
	self      raft.PeerID        // of id
	store     checkpoint.Store
	state     *replica.Replica
	budget    *budget.State

	client, http net.Listener
	access       *access.File // nil: there are no rules
	api          *httpapi.API // of the HTTP port
	directory    *peers.Directory
	gossip       *membership.Gossip // nil: there is none

	clientTLS     *tls.Config // nil if the client port has no TLS or its listener handles TLS
	insecure      tlsmux.Clients
	tlsMismatches tcp.MismatchLog

	initRequests bootstrap.Requests
	finder       *bootstrap.Finder
	monitor      *bootstrap.Monitor     // nil until the node has joined
	participant  *bootstrap.Participant // from join on
	waits        reason                 // until it has joined
	opened       chan struct{}          // closed when open has returned

	transport *tcp.Transport
	address   string // of it, for the others
	leader    *leader.Leader
	disk      *budget.Disk
	clients   *server.Server
	raft      member
	relays    *relay.Transport // raft's, around transport
	relayRule relayRule
	role      *cluster.Role
	cluster   *cluster.Node
	joined    chan struct{} // closed when all of the above are there

	mu        sync.Mutex // guards the fields below
	addresses Addresses
}

func newNode(c *Config, fail context.CancelCauseFunc) *node {
	return &node{
		config: c, log: c.Logger, boot: rand.Uint64(), started: time.Now(), fail: fail, role: cluster.NewRole(),
		initRequests: make(bootstrap.Requests), opened: make(chan struct{}), joined: make(chan struct{}),
	}
}

// open opens what the node remembers, and listens for clients, so that the others can be told where.
func (n *node) open(ctx context.Context) (err error) {
	if n.metrics, err = metrics.New(n.config.MeterProvider, n.config.LockClasses); err != nil {
		return err
	}
	if n.nodeStore, err = openNodeStore(n.config); err != nil {
		return err
	}
	if n.id, err = nodestore.Identify(n.nodeStore, n.config.wanted()); err != nil {
		return err
	}
	n.self = n.id.Peer()
	// A recovered node is checked even without Config.Join, because other nodes will join it.
	if n.id.Joins && len(n.config.InitialCluster) == 0 {
		err := errors.Join(checkReachable("AdvertiseRaft", n.config.AdvertiseRaft, n.config.ListenRaft),
			checkReachable("AdvertiseClient", n.config.AdvertiseClient, n.config.ListenClient))
		if err != nil {
			return err
		}
	}
	if n.store, err = n.nodeStore.OpenCheckpoint(n.id, n.log); err != nil {
		return err
	}
	n.state, err = replica.Open(replica.Options{
		Store: n.store, Logger: n.log, Events: n.metrics.ReplicaEvents(), Applied: n.applied, Installed: n.installed,
		BackupBytes: n.config.volume().LogPerCopy,
	})
	if err != nil {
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
	n.openAPI()
	self := wire.Node{ID: uint64(n.id.ID), Name: n.id.Name, Address: n.advertised(), Voter: !n.id.Joins}
	n.directory = peers.NewDirectory(self, n.id.ClusterName, slices.Concat(n.id.Members, n.config.InitialCluster))
	if err := n.openGossip(ctx); err != nil {
		return err
	}
	n.finder = n.config.finder(n.gossip)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses.Client = n.client.Addr().String()
	if n.gossip != nil {
		n.addresses.Gossip = n.gossip.Address().String()
	}
	if n.http != nil {
		n.addresses.HTTP = n.http.Addr().String()
	}
	close(n.opened)
	return nil
}

// listen opens the client and HTTP ports.
func (n *node) listen(ctx context.Context) (err error) {
	if n.client, err = n.config.Listen(ctx, n.config.ListenClient); err != nil {
		return fmt.Errorf("listen on the client port: %w", err)
	}
	if n.config.AdvertiseClient == "" && everywhere(n.client.Addr().String()) {
		n.log.Info("this node listens on all addresses, and tells clients this one; --advertise-client sets another",
			slog.String("client", n.advertised()))
	}
	if n.config.ListenHTTP != Off {
		if n.http, err = n.config.Listen(ctx, n.config.ListenHTTP); err != nil {
			return fmt.Errorf("listen on the HTTP port: %w", err)
		}
	}
	return nil
}

func openNodeStore(c *Config) (nodestore.Store, error) {
	if c.Memory {
		return cmp.Or(c.Disk, &MemoryDisk{}).home.Open()
	}
	if err := recovery.Unplaced(c.DataDir); err != nil {
		return nil, err
	}
	dir, err := nodestore.OpenDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	if err := recovery.Unplaced(c.DataDir); err != nil { // it may have been moved away meanwhile
		return nil, errors.Join(err, dir.Close())
	}
	if err := recovery.DiscardStaged(c.DataDir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	if dir.Wide != 0 {
		c.Logger.Warn("others than the user of lockd have access to the data directory, which belongs to another user",
			slog.String("path", dir.Path), slog.String("mode", dir.Wide.String()))
	}
	return dir, nil
}

// close closes what open has opened.
func (n *node) close() error {
	var err error
	for _, l := range []net.Listener{n.client, n.http} {
		if l != nil {
			if e := l.Close(); !errors.Is(e, net.ErrClosed) {
				err = errors.Join(err, e)
			}
		}
	}
	if n.store != nil {
		err = errors.Join(err, n.store.Close())
	}
	if n.nodeStore != nil {
		err = errors.Join(err, n.nodeStore.Close())
	}
	return err
}

// join brings the node into its cluster and starts raft. It blocks while nodes are missing that the cluster cannot begin without.
func (n *node) join(ctx context.Context) error {
	id := n.id
	n.participant = bootstrap.NewParticipant(n.nodeStore, &id, n.initRequests, n.gossip)
	in, err := bootstrap.Run(ctx, bootstrap.Options{
		Participant: n.participant, Finder: n.finder, NonVoter: n.config.NonVoter, State: n.state, Logger: n.log,
		Transport: tcp.Options{
			Boot: n.boot, Seed: n.boot, Dial: n.config.Dial, TLS: n.config.RaftTLS, Answer: n.answer, Logger: n.log,
			AcceptPlaintext: n.config.acceptsPlaintextNodes(), DialPlaintext: n.config.TLSMode == TLSAllow,
			Mismatches: &n.tlsMismatches,
			Events:     tcp.Events{Clone: n.sawClone, Refused: n.refused},
		},
		Listen: n.config.Listen, ListenRaft: n.config.ListenRaft, Advertise: n.advertisedRaft, Client: n.advertised(), Build: version(),
		Expect: n.config.BootstrapExpect, TokenFloor: n.config.TokenFloor, NoWait: n.config.NoWait, Waits: n.waits.set,
	})
	if err != nil {
		return err
	}
	n.id, n.transport, n.address, n.monitor = in.Identity, in.Transport, in.Address, in.Monitor
	if err := n.assemble(in); err != nil {
		return errors.Join(err, in.Close())
	}
	self := n.id.Peer()
	n.relayRule.when = n.config.Relay
	n.relays = relay.New(in.Transport, n.relayRule.options(self, n.boot, n.config))
	n.raft.Node, err = raft.Start(raft.NodeOptions{
		Core: raft.Options{
			ID: self, Seed: uint64(self.Node) ^ self.Incarnation ^ n.boot,
			Heartbeat: n.config.Heartbeat, ElectionTimeout: n.config.ElectionTimeout, IgnoreHints: n.config.NoFailureHints,
			CacheBytes: 4 << 20, // about 30,000 entries; a follower that is further behind gets them from the disk
		},
		Engine:  raft.EngineOptions{KeepEntries: max(n.config.LogRetention, 0), KeepBytes: n.config.volume().LogKept},
		Storage: n.metrics.Storage(in.Log), Transport: n.relays, Machine: n.state,
		Events: raft.Events{Standing: n.roleChanged, Slow: n.slow, Refused: n.logRefused, Snapshot: n.snapshot},
	})
	if err != nil {
		return errors.Join(err, in.Close())
	}
	n.cluster = cluster.New(cluster.Options{
		Self: self, Cluster: n.id.Cluster(), Address: n.address, Raft: n.raft.Node, Leader: n.leader, Transport: n.transport, Gossip: n.gossip,
		Directory: n.directory, Role: n.role, Relay: n.relays.Relay, Reading: n.reading, Policy: n.config.policy(),
		NoAdmission: n.config.checkAdmitsNodes(), ElectionTimeout: n.config.ElectionTimeout, Logger: n.log,
	})
	n.mu.Lock()
	n.addresses.Raft = in.Transport.Addr().String()
	n.mu.Unlock()
	close(n.joined)
	return nil
}

// assemble makes the parts that raft drives.
func (n *node) assemble(in *bootstrap.Result) (err error) {
	n.leader = leader.New(leader.Options{
		Raft: &n.raft, State: n.state, Logger: n.log, Events: n.metrics.LeaderEvents(),
		Answer: func(clock time.Duration, answers []session.Answer) { n.clients.Answers(clock, answers) },
	})
	n.directory.SetConfig(raft.Config{Voters: in.Voters})
	n.disk = budget.NewDisk(budget.DiskOptions{
		Dir: n.config.DataDir, Mark: n.config.MinFree, Self: n.id.Peer(), Leads: n.leads, Directory: n.directory,
		Transport: in.Transport, Detail: in.Detail, Logger: n.log,
	})
	events := n.metrics.ServerEvents()
	if n.config.Audit != nil {
		events.Audit = n.audited
	}
	n.clients, err = server.New(server.Options{
		Listener: n.client, TLS: n.clientTLS, Dial: n.config.dialPeer, Cluster: n.clusterIDs,
		Self: n.directory.Self, Peer: n.id.Peer(), Boot: n.boot, Agent: agent(), HTTP: n.reportedHTTP(),
		State: n.state, Raft: &n.raft, LocalLeader: n.leader, Nodes: n.directory.Nodes, Grow: n.grow, CheckNode: n.checkNode, Access: n.rules(),
		Budgets:    n.budgets,
		HeldBackBy: func() []string { return n.cluster.HeldByBuilds() }, VersionHeldBy: func() []string { return n.cluster.HeldBackBy() },
		Limits: n.config.limits(host.FilesMax()), Logger: n.log, Tracer: n.config.tracer(), Events: events,
	})
	return err
}

// applied and installed follow the state. They are called from raft's start on, when all parts are there.
func (n *node) applied(a replica.Applied) {
	n.relayRule.applied(a.Table)
	n.budget.Note(uint64(a.Table.Size()))
	n.leader.Applied(a)
	n.clients.Applied(a)
	n.metrics.Applied(a)
	if n.config.Applied != nil {
		n.config.Applied(entryOf(a))
	}
}

func (n *node) leads() bool { return n.role.Now().Role == raft.Leader }

// grow returns why what makes the state grow is refused now.
func (n *node) grow(command []byte) error {
	if !n.leads() {
		return nil // the leader decides whether there is room
	}
	return cmp.Or(n.budget.Grow(command), n.disk.Grow())
}

func entryOf(a replica.Applied) Entry {
	e := Entry{Index: uint64(a.Index), Term: uint64(a.Term), Command: a.Data, Token: a.Table.Counter()}
	hash, _ := a.Table.Hash()
	binary.BigEndian.PutUint64(e.Hash[:8], hash[0])
	binary.BigEndian.PutUint64(e.Hash[8:], hash[1])
	return e
}

func (n *node) installed() {
	n.state.View(n.relayRule.applied)
	n.budget.Weigh()
	n.clients.Installed()
}

// roleChanged tells first those that must not serve any more.
func (n *node) roleChanged(s raft.Standing) {
	n.leader.Standing(s)
	n.clients.Standing(s)
	n.metrics.Standing(s)
	n.role.Set(s)
}

func (n *node) slow(took time.Duration) {
	n.metrics.SlowWrite()
	n.log.Warn("the disk was slow to store the log", slog.Duration("took", took))
}

func (n *node) logRefused(err error) {
	if err == nil {
		n.log.Info("the log takes writes again")
		return
	}
	n.log.Warn("the log takes no writes for now; they are tried again", slog.Any("error", err))
}

func (n *node) snapshot(peer raft.PeerID, sent bool, err error) {
	n.metrics.Snapshot(sent, err)
	switch name := n.directory.Name(peer); {
	case err != nil:
		n.log.Warn("a snapshot was not transferred; it is tried again", slog.String("node", name), slog.Bool("sent", sent), slog.Any("error", err))
	case sent:
		n.log.Info("a snapshot was sent", slog.String("to", name))
	default:
		n.log.Info("a snapshot was received", slog.String("from", name))
	}
}

// sawClone hears that another node is run twice.
func (n *node) sawClone(c tcp.Clone) {
	n.log.Error("two processes run with copies of one data directory; the newer one was refused", slog.String("node", n.directory.Name(c.Peer)),
		slog.String("remote", c.Remote))
}

// refused hears that another node holds this one for a copy: both would vote.
func (n *node) refused(r tcp.RefusedError) {
	if r.Code == tcp.CodeClone {
		n.fail(fmt.Errorf("%w: %w", ErrClone, &r))
	}
}

// clusterIDs returns what clients compare when they come again.
func (n *node) clusterIDs() (cluster, incarnation [16]byte) {
	n.state.View(func(t *locktable.Table) { incarnation, _ = t.Incarnation() })
	return n.id.Cluster(), incarnation
}

// advertised returns where clients are told that this node is.
func (n *node) advertised() string {
	if a := n.config.AdvertiseClient; a != "" && !everywhere(a) {
		return a
	}
	return reachable(n.client.Addr())
}

// advertisedRaft returns where the other nodes are told that the Raft port is.
func (n *node) advertisedRaft(listens net.Addr) string {
	if n.config.AdvertiseRaft != "" {
		return n.config.AdvertiseRaft
	}
	for _, m := range n.config.InitialCluster {
		if m.Name == n.id.Name {
			return m.Raft
		}
	}
	return reachable(listens)
}

// isReached reports whether other nodes connect to the Raft port.
func (n *node) isReached() bool {
	return (n.id.Joins || len(n.id.Members) > 1) && !everywhere(n.address)
}

func (n *node) listens() Addresses {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addresses
}

// version is that of the program's main module, as its build tells.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func agent() string { return "lockd/" + version() }

func (n *node) save(ctx context.Context, w io.Writer) error {
	if !n.hasJoined() {
		return errJoining
	}
	_, err := n.state.Save(ctx, w)
	return err
}
