package wire

import "time"

// Limits on messages between nodes.
const (
	MaxDigestKeepAlives = 16_384    // keepalives per Digest
	MaxForwardCommands  = 4096      // commands per Forward
	MaxCommandSize      = 128 << 10 // bytes per command
)

// Digest carries a batch of keepalives from a node to the leader. For each session, it contains the
// highest-numbered keepalive received since the previous Digest.
type Digest struct {
	Batch uint64 // batch number; increases within a connection
	// KeepAlives is the batch. Age is always 0, because the node's clock may have jumped.
	KeepAlives []KeepAlive `wire:"16384"`
}

// Type returns [TypeDigest].
func (*Digest) Type() Type { return TypeDigest }

// Confirmation is the leader's result for one keepalive.
type Confirmation struct {
	Session Ref             // session ref
	Number  uint64          // keepalive number
	Result  KeepAliveResult // 1: renewed, 2: not renewed, 3: ended
}

// DigestResponse confirms keepalives from one Digest. A Digest may have several responses, each
// with the read index of its quorum round. Keepalives whose result cannot be determined get no
// response. The receiving node passes each confirmation to its client once it has applied the read
// index and sent the session's events. It confirms only the keepalives in this batch.
type DigestResponse struct {
	Batch         uint64         // batch number of the Digest
	Index         uint64         // read index of the quorum round
	Clock         time.Duration  // cluster time
	Confirmations []Confirmation `wire:"16384"` // results, in any order
}

// Type returns [TypeDigestResponse].
func (*DigestResponse) Type() Type { return TypeDigestResponse }

// Disconnected reports to the leader that the connections of some sessions have closed. The node
// first sends any pending keepalives of those sessions in a Digest.
type Disconnected struct {
	Sessions []Ref `wire:"16384"` // refs of the disconnected sessions
}

// Type returns [TypeDisconnected].
func (*Disconnected) Type() Type { return TypeDisconnected }

// Forward carries a batch of client commands to the leader. A node forwards each command at most
// once.
type Forward struct {
	Batch    uint64    // batch number; increases within a connection
	Commands []Command `wire:"4096"` // commands, in order of arrival
}

// Type returns [TypeForward].
func (*Forward) Type() Type { return TypeForward }

// Command is one command in a Forward.
type Command struct {
	Trace TraceContext // trace context of the request
	Data  []byte       `wire:"131072"` // command in the lock table's log encoding
}

// Result is the result of one command in a Forward.
type Result struct {
	Position uint64  // zero-based position of the command in the batch
	Index    uint64  // log index at which the command was applied; 0 if it was not
	NoEffect bool    // true if a failed command is guaranteed to have no effect
	Outcome  Outcome // outcome, or a failure if the code is 100 or higher
}

// Load is the leader's measurement of one commit, to which a node adapts the number of acquisitions
// that it forwards.
type Load struct {
	Latency time.Duration // time from the proposal to its result
	Target  time.Duration // latency above which the cluster is overloaded
	Share   uint32        // acquisitions in progress that each node may claim; 0 under light load
}

// Forwarded returns results for the commands of one Forward. A Forward may have several responses.
// Each command gets exactly one result, unless the connection fails.
type Forwarded struct {
	Batch   uint64        // batch number of the Forward
	Clock   time.Duration // cluster time
	Results []Result      `wire:"4096"` // results, in any order

	Load Load `optional:"true"` // measurement of a commit among the results; zero if none
}

// Type returns [TypeForwarded].
func (*Forwarded) Type() Type { return TypeForwarded }

// GetLiveness requests the cluster time and the liveness of sessions from the leader.
type GetLiveness struct {
	Batch    uint64 // request number, which the response repeats
	Sessions []Ref  `wire:"2000"` // refs of the sessions; may be empty

	// WriteTime is the time that the sender takes to sync an entry. Only heartbeats set it.
	WriteTime time.Duration `optional:"true"`
}

// Type returns [TypeGetLiveness].
func (*GetLiveness) Type() Type { return TypeGetLiveness }

// LivenessResponse is the response to GetLiveness.
type LivenessResponse struct {
	Batch uint64        // request number of the GetLiveness
	Clock time.Duration // cluster time; 0 if the node is not the leader
	// Sessions is the liveness of each requested session, in the order of the request. It is empty
	// if the node is not the leader.
	Sessions []Liveness `wire:"2000"`
}

// Type returns [TypeLivenessResponse].
func (*LivenessResponse) Type() Type { return TypeLivenessResponse }
