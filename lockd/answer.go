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

// answer answers the questions of other nodes, as soon as the Raft port is open.
func (n *node) answer(ctx context.Context, from tcp.Asker, b []byte) ([]byte, error) {
	var q peers.Question
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, fmt.Errorf("the question is not understood: %w", err)
	}
	r, err := n.dispatchPeerRequest(ctx, from, &q)
	return peers.EncodeResponse(&q, r, err)
}

// dispatchPeerRequest passes a peer RPC to the component that handles it.
func (n *node) dispatchPeerRequest(ctx context.Context, from tcp.Asker, q *peers.Question) (r peers.Reply, err error) {
	switch {
	case q.Prepare != nil, !q.Active.IsZero():
		r, err = n.participant.Answer(from, q)
	case q.Order != nil, q.Health, q.Moved != "":
		if !n.hasJoined() && q.Health {
			return r, cluster.ErrNotLeader
		}
		if !n.hasJoined() {
			return r, errJoining
		}
		r, err = n.cluster.Answer(ctx, from, q)
	case (q.Locate || q.Join) && !n.hasJoined():
		err = errJoining
	case q.Locate:
		r.Clock = n.reading()
		r.Location, err = n.cluster.Locate(ctx, n.config.ClusterName)
	case q.Join:
		err = n.cluster.Join(ctx, from)
	case q.Clock:
		r.Clock = n.reading()
	default:
		err = errors.New("the question is not understood: another version of lockd has asked it")
	}
	return r, err
}
