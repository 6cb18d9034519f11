package client

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// A LivenessState classifies the leader's most recent contact with a client.
//
// The values are [LivenessUnknown], [LivenessConnected], [LivenessUnresponsive],
// [LivenessDisconnected] and [LivenessLease].
type LivenessState = locktypes.LivenessState

// Liveness states.
const (
	// LivenessUnknown means that the leader is unreachable, or has not received a keepalive from
	// the client since its election.
	LivenessUnknown = locktypes.LivenessUnknown

	// LivenessConnected means that the client's keepalives arrive on time.
	LivenessConnected = locktypes.Connected

	// LivenessUnresponsive means that keepalives are overdue although no disconnect was detected.
	// The client may be paused or partitioned, or its host may be down.
	LivenessUnresponsive = locktypes.Unresponsive

	// LivenessDisconnected means that the client's connection was closed.
	LivenessDisconnected = locktypes.Disconnected

	// LivenessLease means that the hold is a lease, which has no connection.
	LivenessLease = locktypes.Leased
)

// Liveness describes the leader's most recent contact with a client. It is advisory: a holder in
// any state keeps its locks until they expire.
type Liveness struct {
	State LivenessState

	// KeepAliveAge is the time since the last keepalive. For a lease, it is the time since the
	// grant or the last renewal.
	KeepAliveAge time.Duration

	// DisconnectedFor is the time since the connection was closed, or 0 if it is not closed.
	DisconnectedFor time.Duration

	// ExpiresIn is the time until the session or lease expires if it is not renewed, or 0 if
	// unknown.
	ExpiresIn time.Duration
}

// WithLiveness makes a read report the [Liveness] of holders, waiters and sessions. The node then
// sends one additional request to the leader.
func WithLiveness() ReadOption { return func(r *readOptions) { r.liveness = true } }
