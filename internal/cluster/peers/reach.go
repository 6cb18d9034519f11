package peers

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// A ReachRequest asks a voter to measure its [Reach].
type ReachRequest struct {
	// Members lists the members to test.
	Members []raft.PeerID `json:"members"`
	// Timeout is the time after which a link counts as broken. Zero means RequestTimeout, which is
	// also the maximum.
	Timeout time.Duration `json:"timeout_ns,omitempty"`
}

// Reach describes how well a voter is connected. A voter always reaches itself.
type Reach struct {
	// Served lists the members whose clients would be served if the voter were the leader. They
	// exchange Raft messages with the voter, and can connect to its client port.
	Served []raft.PeerID `json:"served"`
	// Mutual lists the served voters that have a working disk and accept the voter's connections
	// on their own client ports.
	Mutual []raft.PeerID `json:"mutual"`
}
