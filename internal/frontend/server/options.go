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

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/reads"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/session"
)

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

	// Node identifies this node. Call [Server.Announce] when the result of its Nodes changes.
	local.Node
	// Diagnostics completes the responses to Status requests.
	reads.Diagnostics

	State       local.State
	Raft        local.Raft
	LocalLeader local.Leader
	// History is the node's durable history. If nil, only recent holds are kept, in memory.
	History *historystore.Store

	// UpgradeError optionally returns the reason, if one is known, why the cluster cannot reach
	// [locktable.MinVersion].
	UpgradeError func() error
	// CheckGrowth is called with each encoded command that can grow the state, and returns an error
	// to reject it, such as a [command.StateFullError]. If nil, all such commands are accepted.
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

// stream returns the limits of a client connection.
func (l Limits) stream() conn.Limits {
	return conn.Limits{
		QueueBytes: l.QueueBytes, BodyTimeout: l.BodyTimeout, WriteTimeout: l.WriteTimeout, IdleTimeout: l.IdleTimeout,
	}
}

// link returns the limits of a connection between nodes.
func (l Limits) link() conn.Limits {
	l.IdleTimeout, l.QueueBytes = 0, max(l.QueueBytes, 16*wire.MaxFrameSize)
	return l.stream()
}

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
	Audit func(request.AuditRecord)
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

func (e *Events) reportRequest(r Request) {
	if e.Request != nil {
		e.Request(r)
	}
}

func (e *Events) reportMalformed(t wire.Type) {
	if e.Malformed != nil {
		e.Malformed(t)
	}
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

// toWireLimits returns the limits that the server advertises to clients.
func toWireLimits(l *Limits) wire.Limits {
	return wire.Limits{
		Frame:       wire.MaxFrameSize,
		InFlight:    uint64(l.InFlight),
		Name:        locktable.MaxNameLen,
		Names:       locktable.MaxNames,
		Value:       locktable.MaxValueLen,
		Metadata:    session.MaxMetadata,
		Window:      session.MaxWindow,
		MinTTL:      session.MinTTL,
		MaxTTL:      session.MaxTTL,
		MinLeaseTTL: locktable.MinShortLeaseTTL,
		MaxLeaseTTL: locktable.MaxLeaseTTL,
		MaxWait:     locktable.MaxWait,
		MaxDelay:    locktable.MaxLockDelay,
	}
}
