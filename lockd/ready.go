package lockd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockd/lockd/raft"
)

// checkReady returns nil if the node can serve requests, and otherwise the reason why it cannot.
func (n *node) checkReady(ctx context.Context) error {
	if !n.hasJoined() {
		return errors.Join(errJoining, n.joinError())
	}
	if err := n.cluster.UpgradeError(); err != nil {
		return err
	}
	if n.role.Current().Leader.IsZero() {
		if err := n.monitor.Rejection(); err != nil {
			return fmt.Errorf("the leader has not admitted this node: %w", err)
		}
		return n.cluster.NoLeaderError(ctx)
	}
	if _, err := n.raft.Read(ctx); err != nil {
		return errors.Join(n.stallError(), fmt.Errorf("leader did not confirm its leadership: %w", err))
	}
	if err := n.clients.AwaitLink(ctx); err != nil {
		return err
	}
	return n.awaitVersion(ctx)
}

// awaitVersion blocks until the cluster has a version at which this node serves clients.
func (n *node) awaitVersion(ctx context.Context) error {
	select {
	case <-n.upgraded:
		return nil
	case <-ctx.Done():
		return n.cluster.PendingUpgradeError()
	}
}

// awaitReady calls Config.Ready once the node has applied the entries that the leader had
// committed, has a supported cluster version, and has tried to connect to the leader. A blocked
// port must not make a service manager wait forever.
func (n *node) awaitReady(ctx context.Context) {
	if _, err := n.raft.Read(ctx); err != nil {
		return // awaitFailure reports the error
	}
	// Wait for the role update, so that /ready succeeds by the time that the callback runs.
	_ = n.role.WaitTimeout(ctx, n.config.ElectionTimeout, func(s raft.SoftState) bool { return !s.Leader.IsZero() })
	if !n.cluster.AwaitVersion(ctx) {
		return
	}
	close(n.upgraded)
	err := n.clients.AwaitLink(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		n.log.Warn("node has started, but is not ready", slog.Any("error", err))
	}
	if n.config.Ready != nil {
		n.config.Ready(n.listenAddresses())
	}
}
