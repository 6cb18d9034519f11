package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// RequestTimeout is the default timeout of a peer RPC.
const RequestTimeout = 3 * time.Second

// A Request is a peer RPC, which one node sends to the Raft port of another. The JSON keys are part
// of the protocol between versions, so some differ from the field names.
type Request struct {
	// Prepare is the first phase of a bootstrap, and To is its intended recipient. Any other node
	// that receives the request must reject it. Otherwise the coordinator would count the intended
	// recipient as prepared, although that node may be prepared for another bootstrap.
	Prepare *nodestore.Plan `json:"promise,omitempty"`
	To      raft.PeerID     `json:"to,omitzero"`
	// Active, if set, is the ID of a cluster whose bootstrap the sender has prepared. The response
	// reports whether that bootstrap is still active, that is, in progress or committed. Only the
	// node identified by Coordinator can respond.
	Active      nodestore.ClusterID `json:"stands,omitzero"`
	Coordinator raft.PeerID         `json:"founder,omitzero"`
	// Command is an admin command for the leader to execute.
	Command *nodetypes.ClusterCommand `json:"order,omitempty"`
	// Health requests the leader's health report.
	Health bool `json:"health,omitempty"`
	// Info requests the node's clock readings and versions.
	Info bool `json:"clock,omitempty"`
	// NewAddress notifies the leader of the sender's new Raft address.
	NewAddress string `json:"moved,omitempty"`
	// Locate requests a member's Location and NodeInfo. The sender need not be a member.
	Locate bool `json:"locate,omitempty"`
	// Invite is the name of a restored cluster that the recipient should join if it has none.
	Invite string `json:"invite,omitempty"`
	// Join requests that the leader admit the sender as a learner.
	Join bool `json:"join,omitempty"`
	// History requests the node's history records on behalf of an HTTP caller.
	History *HistoryRequest `json:"history,omitempty"`
	// HistoryCopy requests the node's history files.
	HistoryCopy *HistoryCopyRequest `json:"history_copy,omitempty"`
	// Shutdown requests the node's ShutdownStatus and NodeInfo.
	Shutdown bool `json:"shutdown,omitempty"`
	// Reach requests a measurement of the node's Reach.
	Reach *ReachRequest `json:"reach,omitempty"`
	// TestLink requests that the node connect to both ports of a voter.
	TestLink raft.PeerID `json:"test_link,omitzero"`

	// ErrorCodes requests that a failure be reported in Response.Error. [Call] always sets it.
	ErrorCodes bool `json:"error_codes,omitempty"`
}

// A HistoryRequest is a history query that the sender has already authorized.
type HistoryRequest struct {
	Frame   []byte   `json:"frame"`   // frame of a wire.History
	Visible []string `json:"visible"` // prefixes of the locks that the caller may see
}

// A HistoryCopyRequest requests the bytes of File at Offset. If File is empty, it requests the JSON
// encoding of a historystore.Catalog, which starts after the file name in After.
type HistoryCopyRequest struct {
	File   string `json:"file,omitempty"`
	Offset int64  `json:"offset,omitempty"`
	After  string `json:"after,omitempty"`
}

// A Response is the result of a [Request].
type Response struct {
	Active   bool                     `json:"stands,omitempty"` // the queried bootstrap was not aborted
	Result   string                   `json:"done,omitempty"`   // description of a command's outcome
	Health   *nodetypes.ClusterHealth `json:"health,omitempty"`
	Info     *NodeInfo                `json:"clock,omitempty"`
	Location *Location                `json:"location,omitempty"`
	History  []byte                   `json:"history,omitempty"` // frame of a wire.HistoryReply, or copied data
	Shutdown *ShutdownStatus          `json:"shutdown,omitempty"`
	Reach    *Reach                   `json:"reach,omitempty"`

	// LinkWorks is the result of Request.TestLink.
	LinkWorks *bool `json:"link_works,omitempty"`

	// Error is set, and all other fields are empty, if a request with ErrorCodes failed.
	Error *RemoteError `json:"error,omitempty"`
}

// Call sends req to the node at address and returns its response. If the node rejects the request,
// the error wraps a [tcp.HandlerError], and [CodeOf] returns the code that the node reported.
func Call(ctx context.Context, transport *tcp.Transport, address string, req Request) (resp Response, err error) {
	req.ErrorCodes = true
	b, err := json.Marshal(req)
	if err != nil {
		return Response{}, err
	}
	if b, err = transport.Call(ctx, address, b); err != nil {
		return Response{}, err
	}
	if err := json.Unmarshal(b, &resp); err != nil {
		return Response{}, fmt.Errorf("decode response from %s: %w", address, err)
	}
	if resp.Error != nil {
		return Response{}, WithCode(resp.Error.Code, fmt.Errorf("request to %s: %w", address, resp.Error))
	}
	return resp, nil
}

// EncodeResponse converts the result of handling req into the return values of the transport's
// request handler.
func EncodeResponse(req *Request, resp Response, err error) ([]byte, error) {
	if err != nil {
		if !req.ErrorCodes {
			return nil, err // the sender would take a response for a success
		}
		resp = Response{Error: newRemoteError(err)}
	}
	return json.Marshal(resp)
}

// RaftID returns the Raft peer ID of a gossip peer.
func RaftID(p membership.Peer) raft.PeerID {
	return raft.PeerID{Node: raft.NodeID(p.Node), Incarnation: p.Incarnation}
}
