package local

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// State is this node's replica of the lock table.
type State interface {
	// View calls f with the table. No entry is applied during the call.
	View(f func(t *locktable.Table))
	// Wait blocks until the entry is applied and its events have been published.
	Wait(ctx context.Context, index raft.Index) error
	AppliedIndex() raft.Index
	// IsCongested reports whether further entries would soon have to wait for the disk.
	IsCongested() bool
}

// Raft is the part of the local Raft node that the server uses.
type Raft interface {
	Read(ctx context.Context) (raft.Index, error)
	Status(ctx context.Context) (raft.Status, raft.Index, error)
}

// Leader performs the leader's tasks while this node is the leader. It may deliver its keepalive
// responses from any goroutine.
type Leader interface {
	Submit(p *leader.Proposal) error
	KeepAlive(kas []session.KeepAlive)
	Disconnected(node uint64, refs []session.Ref)
	// Liveness returns the liveness of each session, or nil if this node is not the leader.
	Liveness(refs []session.Ref) []session.Liveness
	LeaderReader
}

// LeaderReader is the part of a Leader that queries use.
type LeaderReader interface {
	// Clock returns the current cluster time. If this node is not the leader, isLeader is false.
	Clock() (clock time.Duration, isLeader bool)
	Now() (now leader.Time, isLeader bool)
	AwaitKey(ctx context.Context, name string) error
}

// Replica is this node's state, together with the values that requests need without locking the
// table. It is safe for concurrent use.
type Replica struct {
	State
	Raft   Raft
	Leader Leader

	published   atomic.Uint64 // index of the last entry whose events were published
	appliedTime atomic.Int64  // cluster time of the last applied entry
	version     atomic.Uint64 // applied cluster version

	epoch     time.Time
	confirmed atomic.Int64 // result of ConfirmedAt as an offset from epoch; 0 if there is none yet
}

// NewReplica returns a replica that no leader has confirmed yet.
func NewReplica(state State, node Raft, leader Leader) *Replica {
	// Set the epoch slightly in the past, because an offset of zero from it means "unknown".
	return &Replica{State: state, Raft: node, Leader: leader, epoch: time.Now().Add(-time.Nanosecond)}
}

// NoteTable copies the cluster version and the cluster time. It must be called after each change of
// the table. The version never decreases.
func (r *Replica) NoteTable(t *locktable.Table) {
	r.version.Store(max(r.version.Load(), t.Version()))
	r.appliedTime.Store(int64(t.Clock()))
}

// SetPublished records that the events of all entries up to index have been published.
func (r *Replica) SetPublished(index uint64) { r.published.Store(index) }

// Published returns the index of the last entry whose events were published.
func (r *Replica) Published() uint64 { return r.published.Load() }

// Version returns the applied cluster version.
func (r *Replica) Version() uint64 { return r.version.Load() }

// IsOutdated reports whether this node's state is below [locktable.MinVersion]. Such a state is
// either empty or was left by an earlier release. The node then serves only Status, which names the
// members that block the upgrade, so the rest of the server can ignore the older versions.
func (r *Replica) IsOutdated() bool { return r.version.Load() < locktable.MinVersion }

// Clock returns the current cluster time on the leader, and the last applied cluster time on other
// nodes.
func (r *Replica) Clock() time.Duration {
	if clock, isLeader := r.Leader.Clock(); isLeader {
		return clock
	}
	return time.Duration(r.appliedTime.Load())
}

// ClockInView is like Clock, for callers that are already within State.View.
func (r *Replica) ClockInView(t *locktable.Table) time.Duration {
	if clock, isLeader := r.Leader.Clock(); isLeader {
		return clock
	}
	return t.Clock()
}

// WaitReadIndex blocks until this node has applied every entry that was committed before the call.
// It returns a rejection if that fails.
func (r *Replica) WaitReadIndex(ctx context.Context) *request.Result {
	ctx, cancel := context.WithTimeout(ctx, request.LeaderTimeout)
	defer cancel()
	start := time.Now()
	index, err := r.Raft.Read(ctx)
	if err == nil {
		err = r.Wait(ctx, index) // Raft may return before the entries are applied
	}
	switch {
	case err == nil:
		r.Confirm(start)
		return nil
	case errors.Is(err, raft.ErrClosed), errors.Is(err, context.Canceled):
		return request.ShuttingDown()
	case errors.Is(err, context.DeadlineExceeded):
		return request.UnconfirmedRead()
	}
	return request.Reject(wire.NoLeader, request.NoLeaderRetryAfter, err.Error())
}

// Confirm records that the state includes all entries that were committed at time t.
func (r *Replica) Confirm(t time.Time) {
	offset := int64(t.Sub(r.epoch))
	for {
		latest := r.confirmed.Load()
		if offset <= latest || r.confirmed.CompareAndSwap(latest, offset) {
			return
		}
	}
}

// ConfirmedAt returns the latest time at which the applied state was known to include all committed
// entries. If there is no such time yet, it returns the creation time of r and false.
func (r *Replica) ConfirmedAt() (t time.Time, ok bool) {
	offset := r.confirmed.Load()
	return r.epoch.Add(time.Duration(offset)), offset > 0
}
