package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// ID is a 16-byte identifier of a session, lease, cluster or incarnation.
type ID = session.ID

// Ref identifies a session by its ID and the index of the log entry that opened it.
type Ref = session.Ref

// TraceContext is a W3C trace context: a 16-byte trace ID, an 8-byte span ID and a flags byte. It
// is nil for an untraced request.
type TraceContext []byte

const traceContextLen = locktypes.TraceContextLen

// IsSampled reports whether t is a trace context with the flag "sampled".
func (t TraceContext) IsSampled() bool {
	return len(t) == traceContextLen && t[traceContextLen-1]&1 != 0
}

// Open opens a session. If a live session already has the same ID, the response carries the log
// index of that session, and the session is not renewed.
type Open struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	// Session is a random ID that the client generates for this session only. It is private if it
	// starts with "priv".
	Session  ID
	TTL      time.Duration // time after which the session expires without a keepalive
	Grace    time.Duration // disconnect grace period; 0 if only the TTL applies
	Metadata []byte        `wire:"4096"` // client description; see Metadata
}

// Type returns [TypeOpen].
func (*Open) Type() Type { return TypeOpen }

// Close ends a session and releases its holds. It is safe to retry.
type Close struct {
	ID      uint64       // request ID
	Trace   TraceContext // trace context of the caller
	Session Ref          // session ref

	Options []Option `wire:"32" optional:"true"` // options; only "lost" applies
}

// Type returns [TypeClose].
func (*Close) Type() Type { return TypeClose }

// MaxFinalReleases is the maximum length of [CloseOnDisconnect.Holds].
const MaxFinalReleases = 256

// CloseOnDisconnect asks the node to release holds and to close their session as soon as the client
// closes this connection, which the end of its process does. It replaces an earlier such request on
// the connection. The response is a Reply without an index.
type CloseOnDisconnect struct {
	ID      uint64         // request ID
	Trace   TraceContext   // trace context of the caller
	Session Ref            // session ref
	Holds   []FinalRelease `wire:"256"` // releases that precede the Close
	Options []Option       `wire:"32"`  // options of the Close

	// Origin is the local address of the client's socket, as IP:port. If the node sees another
	// address, it ignores the disconnect, which a proxy may have caused. Empty skips this check.
	Origin string `wire:"128" optional:"true"`
}

// Type returns [TypeCloseOnDisconnect].
func (*CloseOnDisconnect) Type() Type { return TypeCloseOnDisconnect }

// FinalRelease is a Release that a node sends for a client that has disconnected.
type FinalRelease struct {
	Name    string   `wire:"512"` // any lock name of the hold
	Token   uint64   // fencing token of the hold
	Options []Option `wire:"32"` // options, such as the outcome of the work
}

// KeepAlive renews a session. It is not a request and has no request ID. The response is matched by
// keepalive number.
type KeepAlive struct {
	Session Ref    // session ref
	Number  uint64 // increases with each keepalive of the session, across connections
	// Age is the time that the keepalive spent at the sender before it was sent. It must not be
	// overstated, and 0 is always valid.
	Age time.Duration
	// Urgent is a request to forward the keepalive without waiting for the next batch. It is always
	// false in a Digest.
	Urgent bool `optional:"true"`
}

// Type returns [TypeKeepAlive].
func (*KeepAlive) Type() Type { return TypeKeepAlive }

// KeepAliveResult is the result of a keepalive.
type KeepAliveResult uint8

// Keepalive results.
const (
	Renewed    KeepAliveResult = 1 // the TTL restarted when the leader received the keepalive
	NotRenewed KeepAliveResult = 2 // the session will probably expire, but may still be live
	Ended      KeepAliveResult = 3 // the session does not exist or has ended
)

// KeepAliveResponse is the response to the KeepAlive with the same number. It does not confirm any
// later KeepAlive.
type KeepAliveResponse struct {
	Session Ref             // session ref
	Number  uint64          // number of the confirmed keepalive
	Result  KeepAliveResult // 1: renewed, 2: not renewed, 3: ended
	Index   uint64          // read index of the confirming quorum round
	Clock   time.Duration   // cluster time

	// Cycle is a scheduling hint, or 0. If it is nonzero, the client may time its next keepalive so
	// that the delay after this response is (n + 0.5) × cycle, for any integer n. Keepalives from
	// many clients then reach the node together.
	Cycle time.Duration `optional:"true"`
	// MayPostpone is set if an idle session may postpone its next keepalive.
	MayPostpone bool `optional:"true"`
}

// Type returns [TypeKeepAliveResponse].
func (*KeepAliveResponse) Type() Type { return TypeKeepAliveResponse }
