package lockd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// maxRelayedHistoryBytes is the maximum size of the records in a relayed response. It allows for
// the base64 encoding and the other fields of the peer RPC.
const maxRelayedHistoryBytes = tcp.MaxCallBytes/4*3 - 1<<10

// relayHistory implements httpapi.Options.RelayHistory. The other node cannot verify an HTTP
// caller's certificate, so this node applies its own access rules, as it does for commands.
func (m *member) relayHistory(
	ctx context.Context, identity *access.Identity, node uint64, frame []byte,
) ([]byte, error) {
	status, _, err := m.raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	members := status.Config.Peers()
	i := slices.IndexFunc(members, func(p raft.Peer) bool { return uint64(p.ID.Node) == node })
	if i < 0 || members[i].ID == m.storage.peerID { // the caller queries this node directly
		return nil, fmt.Errorf("relay history query: node %d is not a peer", node)
	}
	req := &peers.HistoryRequest{Frame: frame, Visible: []string{""}}
	if identity != nil {
		req.Visible = identity.AllowedPrefixes(access.See, "")
	}
	resp, err := peers.Call(ctx, m.transport, members[i].Address, peers.Request{History: req})
	return resp.History, err
}

// handleHistoryRequest executes a history query that another member has relayed.
func (m *member) handleHistoryRequest(ctx context.Context, from tcp.Caller, req *peers.HistoryRequest) ([]byte, error) {
	if err := m.checkHistoryCaller(ctx, from); err != nil {
		return nil, err
	}
	return m.clients.History().Relayed(ctx, req.Frame, req.Visible, maxRelayedHistoryBytes)
}

// checkHistoryCaller returns an error unless the caller is a member of this node's cluster.
func (m *member) checkHistoryCaller(ctx context.Context, from tcp.Caller) error {
	status, _, err := m.raft.Status(ctx)
	if err != nil {
		return err
	}
	if from.Cluster != m.cluster.Cluster || !status.Config.Contains(from.ID) {
		return errors.New("history queries are accepted only from members of the same cluster")
	}
	return nil
}
