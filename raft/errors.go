package raft

import (
	"errors"
	"fmt"
)

// Errors returned by proposals, reads and configuration changes. Except for ErrUnknown, they all
// guarantee that the request had no effect.
var (
	// ErrBusy means that the leader is overloaded, for example because its uncommitted entries have
	// reached Options.MaxUncommittedBytes.
	ErrBusy = errors.New("raft: too many uncommitted proposals")
	// ErrTransferring means that a leadership transfer is in progress. The caller should retry
	// shortly with the new leader.
	ErrTransferring = errors.New("raft: leadership is being transferred")
	// ErrTermMismatch means that this node is not currently the leader of Proposal.Term.
	ErrTermMismatch = errors.New("raft: not the leader of the proposal's term")
	// ErrNoState means that the leader's state machine is waiting for a snapshot. The leader will
	// transfer leadership to another voter.
	ErrNoState = errors.New("raft: leader is waiting for a snapshot")
	// ErrTooLarge means that the data of a proposal exceeds MaxDataBytes.
	ErrTooLarge = fmt.Errorf("raft: data exceeds %d bytes", MaxDataBytes)
	// ErrConfigChanged means that a change is based on a configuration that is no longer current.
	ErrConfigChanged = errors.New("raft: configuration has changed")
	// ErrConfigPending means that an earlier configuration change or the leader's first entry has
	// not been committed yet.
	ErrConfigPending = errors.New("raft: configuration change in progress")
	// ErrNotCaughtUp means that a node cannot become a voter, because it is not a learner or has
	// not caught up with the leader yet.
	ErrNotCaughtUp = errors.New("raft: new voter is not a caught-up learner")
	// ErrBadTarget means that the target of a leadership transfer is not another voter.
	ErrBadTarget = errors.New("raft: transfer target must be another voter")
	// ErrDiskStalled means that a stalled disk prevents a proposal or a leadership transfer.
	ErrDiskStalled = errors.New("raft: a disk is stalled")
	// ErrUnknown means that the outcome of a proposal is unknown. The entry may already be
	// committed, may be committed later, or may be lost.
	ErrUnknown = errors.New("raft: outcome unknown")
	// ErrClosed means that the node has been closed.
	ErrClosed = errors.New("raft: node is closed")
	// ErrLogLost means that the log is missing entries that this node has acknowledged. The node
	// must never vote or acknowledge entries again.
	ErrLogLost = errors.New("raft: acknowledged entries are missing from the log")
	// ErrInconsistent means that a leader's message or the local log violates a Raft invariant.
	// Either this node or the sender is corrupt.
	ErrInconsistent = errors.New("raft: inconsistent log")
)

// NotLeaderError is returned when a request that needs the leader is made on another node.
type NotLeaderError struct {
	// Leader is the current leader, or zero if it is unknown.
	Leader PeerID
}

func (e *NotLeaderError) Error() string {
	if e.Leader.IsZero() {
		return "raft: not the leader; no leader is known"
	}
	return fmt.Sprintf("raft: not the leader; the leader is %v", e.Leader)
}
