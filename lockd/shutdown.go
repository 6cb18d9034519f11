package lockd

import (
	"context"
	"errors"
	"log/slog"

	"github.com/lockd/lockd/internal/cluster"
)

// drain transfers leadership and disconnects the clients gracefully, within Config.DrainTimeout.
func (n *node) drain(nodeCtx context.Context) {
	n.log.Info("stopping")
	n.member.cluster.MarkStopping()
	ctx, cancel := context.WithTimeoutCause(nodeCtx, n.config.DrainTimeout, errDrainTimeout)
	defer cancel()
	if n.config.LeaveOnTerminate {
		n.member.leave(ctx)
	}
	if err := n.member.transferLeadership(ctx); err != nil {
		n.log.Warn("leadership transfer did not complete", slog.Any("error", err))
	}
	n.api.Close(ctx)
	if err := n.member.clients.Drain(ctx); err != nil {
		n.log.Warn("not all clients disconnected gracefully", slog.Any("error", err))
	}
}

var errDrainTimeout = errors.New("drain timeout exceeded")

// leave permanently removes the node from the cluster if the remaining nodes have a quorum.
func (m *member) leave(ctx context.Context) {
	if m.isLeader() {
		if err := m.transferLeadership(ctx); err != nil {
			m.log.Warn("leadership transfer did not complete", slog.Any("error", err))
		}
	}
	result, err := m.cluster.Execute(ctx, ClusterCommand{Kind: CommandRemove, Node: m.storage.id.Peer().String()})
	if err != nil {
		m.log.Warn("failed to leave the cluster; this node remains a member", slog.Any("error", err))
		return
	}
	m.log.Info("left the cluster", slog.String("done", result))
}

// transferLeadership transfers leadership to another voter and waits briefly for the new leader, so
// that clients are delayed by a round trip instead of an election. The waits are bounded because
// all nodes may be stopping at the same time.
func (m *member) transferLeadership(ctx context.Context) error {
	if !m.isLeader() || m.isSoleVoter(ctx) {
		return nil
	}
	err := m.raft.Transfer(ctx, m.cluster.Successor(ctx))
	if err == nil {
		err = m.tracker.WaitTimeout(ctx, m.config.ElectionTimeout,
			func(s cluster.State) bool { return !s.IsLeader() })
	}
	if err == nil {
		err = m.tracker.WaitTimeout(ctx, 5*m.config.Heartbeat, cluster.State.HasLeader)
	}
	return err
}

// isSoleVoter reports whether the cluster has only one voter.
func (m *member) isSoleVoter(ctx context.Context) bool {
	s, _, err := m.raft.Status(ctx)
	return err == nil && len(s.Config.Voters) == 1
}
