package lockd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft/tcp"
)

// handlePeerRequest handles a peer RPC. It can be called as soon as the Raft port is open, before
// the node has joined a cluster.
func (n *node) handlePeerRequest(ctx context.Context, from tcp.Caller, b []byte) ([]byte, error) {
	var req peers.Request
	if err := json.Unmarshal(b, &req); err != nil {
		return nil, fmt.Errorf("decode peer request: %w", err)
	}
	resp, err := n.dispatchPeerRequest(ctx, from, &req)
	return peers.EncodeResponse(&req, resp, err)
}

// dispatchPeerRequest passes a peer RPC to the component that handles it.
func (n *node) dispatchPeerRequest(
	ctx context.Context,
	from tcp.Caller,
	req *peers.Request,
) (resp peers.Response, err error) {
	isReach := req.Reach != nil || !req.TestLink.IsZero()
	isHistory := req.History != nil || req.HistoryCopy != nil
	switch {
	case req.Prepare != nil, !req.Active.IsZero():
		resp, err = n.joiner.participant.HandleRequest(from, req)
	case req.Invite != "":
		if !n.hasJoined() {
			n.joiner.finder.HandleInvite(from, req.Invite)
		}
	case req.Command != nil, req.Health, req.NewAddress != "":
		if !n.hasJoined() && req.Health {
			return resp, cluster.ErrNotLeader
		}
		if !n.hasJoined() {
			return resp, errJoining
		}
		resp, err = n.member.cluster.HandleRequest(ctx, from, req)
	case (req.Locate || req.Join || req.Shutdown || isReach || isHistory) && !n.hasJoined():
		err = errJoining
	case isReach:
		resp, err = n.member.cluster.HandleReach(ctx, from, req)
	case req.Locate:
		resp.Info = n.nodeInfo()
		resp.Location, err = n.member.cluster.Locate(ctx, n.config.ClusterName)
	case req.Join:
		err = n.member.cluster.HandleJoin(ctx, from)
	case req.History != nil:
		resp.History, err = n.member.handleHistoryRequest(ctx, from, req.History)
	case req.HistoryCopy != nil:
		resp.History, err = n.member.handleHistoryCopy(ctx, from, req.HistoryCopy)
	case req.Shutdown:
		resp.Info, resp.Shutdown = n.nodeInfo(), n.member.cluster.ShutdownStatus(ctx)
	case req.Info:
		resp.Info = n.nodeInfo()
	default:
		err = errors.New("unsupported peer request; the sender may run a different version of lockd")
	}
	return resp, err
}
