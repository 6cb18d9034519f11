package lockd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// ErrStale is wrapped by the error of [Server.SaveSnapshot] if the node cannot confirm that it has
// every acknowledged change: it was removed, is partitioned or lags, or the cluster has no leader.
var ErrStale = errors.New("the node cannot confirm that its state is current")

const (
	catchUpTimeout   = 4 * time.Second // long enough for a leader election
	diagnosisTimeout = time.Second     // limits the diagnosis of a missing leader
)

// SaveSnapshot writes the state to w, in the format that [Restore] reads. The snapshot includes
// every change that the cluster acknowledged before the call. If the node cannot confirm that
// within four seconds, SaveSnapshot writes nothing and returns an error that wraps [ErrStale].
//
// The call may take seconds and does not block other requests. After an error, discard the output.
func (s *Server) SaveSnapshot(ctx context.Context, w io.Writer) error {
	n, err := s.runningNode()
	if err != nil {
		return err
	}
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	return n.writeDatedSnapshot(ctx, w)
}

// SaveStaleSnapshot is like [Server.SaveSnapshot], but writes the local state without contacting
// the leader. It works without a quorum, and the snapshot may lack any number of changes.
func (s *Server) SaveStaleSnapshot(ctx context.Context, w io.Writer) error {
	n, err := s.runningNode()
	if err != nil {
		return err
	}
	return n.writeDatedSnapshot(ctx, w)
}

func (n *node) writeDatedSnapshot(ctx context.Context, w io.Writer) error {
	return checkpoint.WriteDated(w, time.Now, func(stream io.Writer) error { return n.writeSnapshot(ctx, stream) })
}

func (n *node) writeSnapshot(ctx context.Context, w io.Writer) error {
	if !n.hasJoined() {
		return errJoining
	}
	_, err := n.storage.state.Save(ctx, w)
	return err
}

var errStaleWhileJoining = fmt.Errorf("%w: %w", ErrStale, errJoining)

func (n *node) catchUp(ctx context.Context) error {
	if !n.hasJoined() {
		return errStaleWhileJoining
	}
	return n.member.catchUp(ctx)
}

// catchUp waits until the node has applied every entry that was committed before the call.
func (m *member) catchUp(ctx context.Context) error {
	if err := m.cluster.Removal(); err != nil {
		return fmt.Errorf("%w: %w", ErrStale, err)
	}
	waitCtx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	index, err := m.raft.Read(waitCtx)
	if err == nil {
		err = m.storage.state.Wait(waitCtx, index) // Read returns before the entries are applied
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case waitCtx.Err() == nil:
		return err
	case m.tracker.Current().HasLeader():
		return fmt.Errorf("%w: it has not caught up with a confirmed leader within %v", ErrStale, catchUpTimeout)
	}
	ctx, cancel = context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()
	return fmt.Errorf("%w: %w", ErrStale, m.cluster.NoLeaderError(ctx))
}
