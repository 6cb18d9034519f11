package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// State is this node's replica of the lock table.
type State interface {
	// View calls f with the table. No entry is applied during the call.
	View(f func(t *locktable.Table))
	// Wait blocks until the entry is applied and [Server.Applied] has been called for it.
	Wait(ctx context.Context, index raft.Index) error
	AppliedIndex() raft.Index
	// IsCongested reports whether further entries would soon have to wait for the disk.
	IsCongested() bool
}

// Raft is the part of the local Raft node that the server uses.
type Raft interface {
	Read(ctx context.Context) (raft.Index, error)
	Status(ctx context.Context) (raft.Status, raft.Index, error)
}

// LocalLeader performs the leader's tasks while this node is the leader. It may call
// [Server.DeliverKeepAlives] from any goroutine.
type LocalLeader interface {
	Submit(p *leader.Proposal) error
	KeepAlive(kas []session.KeepAlive)
	Disconnected(node uint64, refs []session.Ref)
	// Liveness returns the liveness of each session, or nil if this node is not the leader.
	Liveness(refs []session.Ref) []session.Liveness
	LeaderReader
}

// LeaderReader is the part of a LocalLeader that queries use.
type LeaderReader interface {
	// Clock returns the current cluster time. If this node is not the leader, isLeader is false.
	Clock() (clock time.Duration, isLeader bool)
	Now() (now leader.Time, isLeader bool)
	AwaitKey(ctx context.Context, name string) error
}

// Options configures a [Server].
type Options struct {
	// Listener accepts connections from clients and other nodes. Run closes it.
	Listener net.Listener
	// TLS configures TLS for accepted connections. If nil, the server does not add TLS.
	TLS *tls.Config
	// CurrentTLS returns the configuration that verifies new clients, even if Listener performs the
	// handshake. Without TLS, the function or its result is nil.
	CurrentTLS func() *tls.Config
	// Dial connects to the client port of another node, using TLS if it is configured.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Cluster returns the cluster ID and the incarnation. They are zero until they are known.
	Cluster func() (cluster, incarnation [16]byte)
	Self    wire.Node   // this node, as advertised to clients
	PeerID  raft.PeerID // this node's own Raft ID
	BootID  uint64      // random ID generated when the node starts
	Agent   string      // name and version of the binary
	HTTP    string      // address of the HTTP port; see wire.StatusReply.HTTP

	State       State
	Raft        Raft
	LocalLeader LocalLeader
	// History is the node's durable history. If nil, only recent holds are kept, in memory.
	History *historystore.Store

	// Nodes returns the client addresses of the cluster's nodes. If nil, only Self is advertised.
	// Call [Server.Announce] when the list changes.
	Nodes func() []wire.Node
	// IncompatibleMembers optionally describes the nodes that prevent a cluster version upgrade,
	// with the reason for each. It omits unreachable nodes.
	IncompatibleMembers func() []string
	// UpgradeError optionally returns the reason, if one is known, why the cluster cannot reach
	// [locktable.MinVersion].
	UpgradeError func() error
	// Budgets optionally returns the usage and the top consumers of each limited resource of the
	// node. It must not block for more than a second.
	Budgets func(ctx context.Context) []wire.Budget
	// CheckGrowth is called with each encoded command that can grow the state, and returns an error
	// to reject it. If nil, all such commands are accepted.
	CheckGrowth func(command []byte) error
	// SyncTime returns the time that the disk currently takes for a write. It may be nil.
	SyncTime func() time.Duration

	// Access returns the current access rules. If nil, access control is off. Call
	// [Server.AccessChanged] when the rules change.
	Access func() *access.Rules

	// CheckNode authenticates a connection that claims to be from another node. If nil, the claim
	// is not verified.
	CheckNode func(net.Conn) error

	Limits Limits
	Logger *slog.Logger
	// JobPrefixes lists the name prefixes of the locks that are monitored as jobs.
	JobPrefixes []string

	Tracer trace.Tracer // nil disables tracing
	Events Events
}

// StateFullError is returned by Options.CheckGrowth when the state has reached its memory limit.
// Its text states the limit and the remedy.
type StateFullError string

func (e StateFullError) Error() string { return string(e) }

// Limits has the fields of lockd.Limits, which documents them. A zero field selects the default.
type Limits struct {
	Connections  int
	InFlight     int
	Lives        int
	Watchers     int
	QueueBytes   int
	PendingBytes int
	BufferBytes  int
	HelloTimeout time.Duration
	BodyTimeout  time.Duration
	WriteTimeout time.Duration
	IdleTimeout  time.Duration
}

// DefaultConnections is the default for Limits.Connections.
const DefaultConnections = 20_000

// DefaultLimits returns the limits that apply if none are configured.
func DefaultLimits() Limits { return Limits{}.withDefaults() }

func (l Limits) withDefaults() Limits {
	l.Connections = cmp.Or(l.Connections, DefaultConnections)
	l.InFlight = cmp.Or(l.InFlight, wire.MaxWindow)
	l.Lives = cmp.Or(l.Lives, 1<<16)
	l.Watchers = cmp.Or(l.Watchers, 1<<14)
	l.QueueBytes = cmp.Or(l.QueueBytes, 4<<20)
	l.PendingBytes = cmp.Or(l.PendingBytes, 128<<20)
	l.BufferBytes = cmp.Or(l.BufferBytes, 64<<20)
	l.HelloTimeout = cmp.Or(l.HelloTimeout, 5*time.Second)
	l.BodyTimeout = cmp.Or(l.BodyTimeout, 10*time.Second)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, 10*time.Second)
	return l
}

// Timing parameters and limits that are not configurable.
const (
	// keepAliveBatchInterval is the maximum time for which keepalives are collected.
	keepAliveBatchInterval = 100 * time.Millisecond
	// leaderTimeout is how long a request waits for a leader.
	leaderTimeout = 2 * time.Second
	// retryInterval is the time between attempts to pass a command to the leader.
	retryInterval = 10 * time.Millisecond
	// progressInterval is the time between progress notifications to watchers.
	progressInterval = 3 * time.Second
	// noQuorumTimeout is how long keepalives may be unconfirmed before clients are notified.
	noQuorumTimeout = time.Second
	// linkTimeout is the timeout for dialing the leader, and also the timeout for its Welcome.
	linkTimeout = time.Second
	// minBackoff is the initial delay before retrying a failed Accept or a failed dial to the
	// leader. The delay doubles with each failure. For dials, maxLinkBackoff is its upper bound.
	minBackoff     = 20 * time.Millisecond
	maxLinkBackoff = 320 * time.Millisecond
	// linkProbeTimeout is how long a link waits for a response before it sends a probe, and how
	// long it then waits for the response to the probe.
	linkProbeTimeout = 500 * time.Millisecond
	// formerLeaderTimeout is how long to wait for the results of commands that were forwarded to a
	// former leader. A healthy former leader responds immediately, so a short timeout is enough. A
	// long timeout would be harmful, because clients cannot retry commands that are stuck on a
	// stopped or partitioned node until it expires.
	formerLeaderTimeout = 50 * time.Millisecond
	// readOnlyIdleTimeout is the idle timeout of read-only connections.
	readOnlyIdleTimeout = 5 * time.Second

	// maxHandshakes is the maximum number of concurrent TLS handshakes.
	maxHandshakes = 256
)

// Events holds optional callbacks for observing a [Server]. They are called concurrently, and must
// not block.
type Events struct {
	// Connections is called when the number of connections changes. Connections that have not sent
	// a Hello yet count as clients.
	Connections func(clients, nodes int)
	// Goodbye is called when the server rejects or closes a connection.
	Goodbye func(wire.Code)
	// Request is called when a client request completes.
	Request func(Request)
	// Audit is called when a client requests a change or is denied access.
	Audit func(AuditRecord)
	// Malformed is called when the body of a frame does not match its type.
	Malformed func(wire.Type)
	// KeepAlives is called with the size of each keepalive batch that is sent to the leader.
	KeepAlives func(count int)
	// Forwarded is called with the size of each command batch that is sent to the leader.
	Forwarded func(count int)
	// Delayed is called with the time for which an overload has delayed an acquisition.
	Delayed func(time.Duration)
	// NoQuorum is called with the time for which keepalives have been unconfirmed.
	NoQuorum func(time.Duration)
}

// Request describes a completed client request.
type Request struct {
	Type     wire.Type
	Code     wire.Code     // outcome or failure code; OK for a successful read
	Name     string        // first lock name in the request, if any
	Duration time.Duration // time from arrival to response, excluding the write
	Span     trace.Span    // nil if tracing is off
}

func (o *Options) validate() error {
	switch {
	case o.Listener == nil:
		return errors.New("server: Options.Listener is required")
	case o.Dial == nil || o.Cluster == nil:
		return errors.New("server: Options.Dial and Options.Cluster are required")
	case o.State == nil || o.Raft == nil || o.LocalLeader == nil:
		return errors.New("server: Options.State, Options.Raft and Options.LocalLeader are required")
	case o.PeerID.IsZero():
		return errors.New("server: Options.PeerID is required")
	}
	return nil
}

// nodes returns the node list to advertise, truncated to the limit of the protocol.
func (o *Options) nodes() []wire.Node {
	if o.Nodes != nil {
		if nodes := o.Nodes(); len(nodes) > 0 {
			return nodes[:min(len(nodes), wire.MaxEntries)]
		}
	}
	return []wire.Node{o.Self}
}
