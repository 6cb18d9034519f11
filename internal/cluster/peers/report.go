package peers

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft/tcp"
)

// A NodeReport is a MemberReport with the details that determine whether a node should lead.
type NodeReport struct {
	nodetypes.MemberReport
	Name             string   `json:"name"`
	PreferredLeaders []string `json:"preferred_leaders,omitempty"`
	Stopping         bool     `json:"stopping,omitempty"` // a graceful shutdown has begun
	// DiskTooSlow is the node's raft.Status.DiskTooSlow. A disk can be DiskStalled and still work.
	DiskTooSlow bool `json:"disk_too_slow,omitempty"`
	// PassedOver is the reason why a leader does not transfer the leadership to a preferred voter.
	PassedOver string `json:"passed_over,omitempty"`
	// Settings contains the values that should be the same on all members that report them.
	Settings map[string]string `json:"settings,omitempty"`
}

// Rank returns the position of the first entry in a list of preferred leaders that is the node's
// name or zone. It returns the length of the list if there is none.
func (r *NodeReport) Rank(preferred []string) int {
	if i := slices.IndexFunc(preferred, func(entry string) bool { return entry == r.Name || entry == r.Zone }); i >= 0 {
		return i
	}
	return len(preferred)
}

// Ping returns the round-trip time to the node at address.
func Ping(ctx context.Context, transport *tcp.Transport, address string) (time.Duration, error) {
	b, err := json.Marshal(Request{Info: true})
	if err != nil {
		return 0, err
	}
	return transport.Ping(ctx, address, b)
}
