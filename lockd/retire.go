package lockd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// A retiredError reports that an earlier run of the node found that it must never vote again.
type retiredError struct{ cause string }

func (e *retiredError) Error() string { return "an earlier start of this node failed: " + e.cause }

func (*retiredError) Unwrap() error { return raft.ErrLogLost }

// hasLostWrites reports whether err means that the node's log lacks votes or entries that other
// nodes rely on.
func hasLostWrites(err error) bool {
	return errors.Is(err, wal.ErrCorrupt) || errors.Is(err, raft.ErrLogLost) || errors.Is(err, raft.ErrInconsistent)
}

// retireIfNeeded durably records that the node must never vote again, if the error that stopped it
// says so. The next start could not find that out by itself, because only a leader knows what the
// node has acknowledged, and only while it runs. A rejected clone lacks the writes of the process
// that keeps running.
func (s *storage) retireIfNeeded(cause error) error {
	if (!hasLostWrites(cause) && !errors.Is(cause, ErrClone)) || !s.id.Bootstrapped {
		return nil
	}
	id, err := s.nodeStore.Load()
	if err == nil && id.Retired == "" {
		id.Retired = cause.Error()
		err = s.nodeStore.Save(id)
	}
	if err != nil {
		return fmt.Errorf("record that this node must not vote again: %w", err)
	}
	return nil
}

// awaitFailure calls fail if Raft fails. A supervisor restarts a node as soon as it exits, so a
// node that must retire keeps running, without Raft, until it has recorded that.
func (m *member) awaitFailure(ctx context.Context, fail func(error)) {
	const retryInterval = 10 * time.Second
	select {
	case <-ctx.Done():
		return
	case <-m.raft.Done():
	}
	cause := m.raft.Err()
	defer fail(cause)
	for err := m.storage.retireIfNeeded(cause); err != nil; err = m.storage.retireIfNeeded(cause) {
		m.log.Error("do not restart this node with its data directory", slog.Any("error", errors.Join(cause, err)))
		if !sleep.For(ctx, retryInterval) {
			return
		}
	}
}
