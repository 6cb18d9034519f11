package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// AskTime bounds a request to one node where no other limit is given.
const AskTime = 3 * time.Second

// Question is a request of one node to another over the Raft port.
type Question struct {
	// Prepare asks the node To to take part. Another node at its address must refuse: it would be counted as To, which may take part in
	// another bootstrap. Coordinators of earlier builds leave To out.
	Prepare *nodestore.Plan `json:"promise,omitempty"`
	To      raft.PeerID     `json:"to,omitzero"`
	// Active asks a coordinator whether it still works on a bootstrap or has committed it. Another node at its address does not know.
	Active      nodestore.ClusterID `json:"stands,omitzero"`
	Coordinator raft.PeerID         `json:"founder,omitzero"`
	// Order asks a leader to change the cluster.
	Order *Order `json:"order,omitempty"`
	// Health asks a leader for the health of the nodes.
	Health bool `json:"health,omitempty"`
	// Clock asks for the time, to compare clocks.
	Clock bool `json:"clock,omitempty"`
	// Moved tells a leader the new address of the node that asks.
	Moved string `json:"moved,omitempty"`
	// Locate requests a member's Location and clock reading. The sender need not be a member.
	Locate bool `json:"locate,omitempty"`
	// Join requests that the leader admit the sender as a learner.
	Join bool `json:"join,omitempty"`

	// ErrorCodes requests that a failure be reported in Response.Error. [Call] always sets it.
	// Releases up to 0.2.0 neither set nor read it, and report failures as transport errors.
	ErrorCodes bool `json:"error_codes,omitempty"`
}

// Reply answers a question.
type Reply struct {
	Active   bool           `json:"stands,omitempty"`
	Done     string         `json:"done,omitempty"` // what an order has changed
	Health   *ClusterHealth `json:"health,omitempty"`
	Clock    *Reading       `json:"clock,omitempty"`
	Location *Location      `json:"location,omitempty"`

	// Error is set, and all other fields are empty, if a request with ErrorCodes failed.
	Error *RemoteError `json:"error,omitempty"`
}

// Ask sends a question to the node at an address.
func Ask(ctx context.Context, by *tcp.Transport, address string, q Question) (r Reply, err error) {
	q.ErrorCodes = true
	b, err := json.Marshal(q)
	if err != nil {
		return Reply{}, err
	}
	if b, err = by.Ask(ctx, address, b); err != nil {
		if rejected, ok := errors.AsType[*tcp.DeclinedError](err); ok {
			err = WithCode(LegacyCode(rejected.Reason), err)
		}
		return Reply{}, err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return Reply{}, fmt.Errorf("the answer of %s: %w", address, err)
	}
	if r.Error != nil {
		rejected := &tcp.DeclinedError{Reason: r.Error.Message}
		return Reply{}, WithCode(r.Error.Code, fmt.Errorf("request to %s: %w", address, rejected))
	}
	return r, nil
}

// EncodeResponse converts the result of handling req into the return values of the transport's
// request handler. If the sender does not support error codes, a failure is returned as an error
// whose message the sender recognizes.
func EncodeResponse(req *Question, resp Reply, err error) ([]byte, error) {
	if err != nil {
		if !req.ErrorCodes {
			return nil, withLegacyText(err)
		}
		resp = Reply{Error: &RemoteError{Code: CodeOf(err), Message: err.Error()}}
	}
	return json.Marshal(resp)
}

// IDOf returns the Raft peer of a node that gossips.
func IDOf(p membership.Peer) raft.PeerID {
	return raft.PeerID{Node: raft.NodeID(p.Node), Incarnation: p.Incarnation}
}
