package wire

import (
	"fmt"
	"time"
)

// Magic is the first field of every [Hello].
const Magic = "lockd"

// The range of protocol versions that this package supports.
const (
	MinVersion = 1
	MaxVersion = 1
)

// Role identifies the kind of peer that opened a connection.
type Role uint8

// Connection roles.
const (
	RoleClient Role = 1
	RoleNode   Role = 2
)

// Hello is the first message on a connection. The side that opened the connection sends it, and
// must send nothing else until it receives Welcome or Goodbye.
type Hello struct {
	Magic           string `wire:"=5"` // always "lockd"
	MinVersion      uint64 // oldest protocol version that the sender supports
	MaxVersion      uint64 // newest protocol version that the sender supports
	Role            Role   // 1: client, 2: node
	Cluster         ID     // expected cluster ID; zero accepts any cluster
	Incarnation     ID     // expected cluster incarnation; zero accepts any
	Agent           string `wire:"128"`  // name and version of the sending software
	Credential      []byte `wire:"8192"` // authentication credential; nil if none
	Node            uint64 // node ID; 0 for clients
	NodeIncarnation uint64 // incarnation of the node's data directory; 0 for clients
	BootID          uint64 // random ID generated at node startup; 0 for clients

	// Sessionless is true if the client will not use a session on this connection. A node at its
	// connection limit still admits a few such connections, so that reads remain possible.
	Sessionless bool `optional:"true"`
}

// Type returns [TypeHello].
func (*Hello) Type() Type { return TypeHello }

// Version returns the newest protocol version that both the sender of h and this package support.
// It returns an error if there is none, or if the magic string is wrong.
func (h *Hello) Version() (uint64, error) {
	if h.Magic != Magic {
		return 0, fmt.Errorf("wire: invalid magic %q in Hello, expected %q", h.Magic, Magic)
	}
	v := min(h.MaxVersion, MaxVersion)
	if v < max(h.MinVersion, MinVersion) {
		return 0, fmt.Errorf("wire: no common protocol version: peer supports %d to %d, this side supports %d to %d",
			h.MinVersion, h.MaxVersion, MinVersion, MaxVersion)
	}
	return v, nil
}

// Welcome is the response to an accepted Hello.
type Welcome struct {
	Version uint64 // negotiated protocol version
	Cluster ID     // cluster ID
	// Incarnation is the cluster incarnation. It changes after a restore or recovery, when log
	// entries may have been lost. A change ends all sessions.
	Incarnation ID
	Node        uint64        // ID of the responding node
	BootID      uint64        // random ID generated at node startup
	Clock       time.Duration // the node's view of cluster time
	Limits      Limits        // limits of the cluster
	Leader      uint64        // node ID of the leader; 0 if unknown
	Nodes       []Node        `wire:"1000"` // client endpoints of the cluster
}

// Type returns [TypeWelcome].
func (*Welcome) Type() Type { return TypeWelcome }

// Node describes a cluster member to clients.
type Node struct {
	ID      uint64 // node ID
	Name    string `wire:"256"` // human-readable node name
	Address string `wire:"256"` // host:port of the client port
	Voter   bool   // false for a learner, which also serves clients
}

// Limits holds the limits of a cluster. Requests that exceed a limit are rejected.
type Limits struct {
	Frame       uint64        // maximum frame size in bytes
	InFlight    uint64        // maximum number of in-flight requests per connection
	Name        uint64        // maximum length of a lock name in bytes
	Names       uint64        // maximum number of names in one Acquire
	Value       uint64        // maximum length of a value in bytes
	Metadata    uint64        // maximum length of metadata in bytes
	Window      uint64        // maximum difference between seq and acked
	MinTTL      time.Duration // minimum session TTL
	MaxTTL      time.Duration // maximum session TTL
	MinLeaseTTL time.Duration // minimum lease TTL
	MaxLeaseTTL time.Duration // maximum lease TTL
	MaxWait     time.Duration // maximum finite wait timeout
	MaxDelay    time.Duration // maximum lock-delay
}

// Goodbye is the last message on a connection. It reports why the sender is closing the connection.
type Goodbye struct {
	Code Code   // reason for closing
	Text string `wire:"1024"` // human-readable reason
}

// Type returns [TypeGoodbye].
func (*Goodbye) Type() Type { return TypeGoodbye }

// Nodes notifies a client that the leader or the cluster membership has changed.
type Nodes struct {
	Leader uint64 // node ID of the leader; 0 if unknown
	Nodes  []Node `wire:"1000"` // client endpoints of the cluster
}

// Type returns [TypeNodes].
func (*Nodes) Type() Type { return TypeNodes }

// NoQuorum notifies a client that the node has not completed a quorum round for one second. The
// client should also try another node.
type NoQuorum struct {
	Elapsed time.Duration // time since the last successful quorum round
}

// Type returns [TypeNoQuorum].
func (*NoQuorum) Type() Type { return TypeNoQuorum }

// DiskStalled notifies a client that commands are waiting for a stalled disk. A node repeats it
// every 250 ms while the stall lasts. It requires no action, and sessions are not affected. The
// client should add the text to the error of a request that times out within the next two seconds.
type DiskStalled struct {
	Text string `wire:"1024"` // human-readable description of the affected nodes
}

// Type returns [TypeDiskStalled].
func (*DiskStalled) Type() Type { return TypeDiskStalled }

// Throttle notifies a client that its acquisitions arrive faster than the cluster commits them. The
// client should keep further ones in its backlog until fewer than Limit are in flight.
type Throttle struct {
	Limit uint32 // number of acquisitions that the connection should have in flight; at least 1
}

// Type returns [TypeThrottle].
func (*Throttle) Type() Type { return TypeThrottle }
