package peers

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// A ShutdownStatus reports whether other nodes can rely on a node to remain part of the quorum.
type ShutdownStatus struct {
	// Ready reports whether the node has a leader and has applied the committed entries.
	Ready bool `json:"ready,omitempty"`
	// Stopping reports whether a graceful shutdown was requested, and Elapsed is the time since.
	Stopping bool          `json:"stopping,omitempty"`
	Elapsed  time.Duration `json:"elapsed,omitempty"`
	// YieldsTo lists the stopping voters that may stop before this node.
	YieldsTo []raft.PeerID `json:"yields_to,omitempty"`
}
