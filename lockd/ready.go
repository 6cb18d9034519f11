package lockd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockd/lockd/internal/cluster"
)

// checkReady returns nil if the node can serve requests, and otherwise the reason why it cannot.
func (n *node) checkReady(ctx context.Context) error {
	if !n.hasJoined() {
		return errors.Join(errJoining, n.joinError())
	}
	return n.member.checkReady(ctx)
}

func (m *member) checkReady(ctx context.Context) error {
	if err := m.cluster.UpgradeError(); err != nil {
		return err
	}
	if !m.tracker.Current().HasLeader() {
		if err := m.monitor.Rejection(); err != nil {
			return fmt.Errorf("the leader has not admitted this node: %w", err)
		}
		return m.cluster.NoLeaderError(ctx)
	}
	if _, err := m.raft.Read(ctx); err != nil {
		return errors.Join(m.stallError(), fmt.Errorf("leader did not confirm its leadership: %w", err))
	}
	if err := m.clients.AwaitLink(ctx); err != nil {
		return err
	}
	return m.awaitVersion(ctx)
}

// awaitVersion blocks until the cluster has a version at which this node serves clients.
func (m *member) awaitVersion(ctx context.Context) error {
	select {
	case <-m.upgraded:
		return nil
	case <-ctx.Done():
		return m.cluster.PendingUpgradeError()
	}
}

// awaitReady calls Config.Ready once the node has applied the entries that the leader had
// committed, has a supported cluster version, and has tried to connect to the leader. A blocked
// port must not make a service manager wait forever.
func (m *member) awaitReady(ctx context.Context, addresses Addresses) {
	if _, err := m.raft.Read(ctx); err != nil {
		return // awaitFailure reports the error
	}
	// Wait for the role update, so that /ready succeeds by the time that the callback runs.
	_ = m.tracker.WaitTimeout(ctx, m.config.ElectionTimeout, cluster.State.HasLeader)
	if !m.cluster.AwaitVersion(ctx) {
		return
	}
	close(m.upgraded)
	err := m.clients.AwaitLink(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		m.log.Warn("node has started, but is not ready", slog.Any("error", err))
	}
	if m.config.Ready != nil {
		m.config.Ready(addresses)
	}
}
