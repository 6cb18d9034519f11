package raft

import "io"

// StateMachine is the replicated application state. It must be deterministic: applying the same
// entries must produce the same state and results on every node.
//
// Apply and Installation.Commit are called by one goroutine at a time. Mark, Snapshot and Restore
// may be called concurrently with them.
type StateMachine interface {
	// Apply applies committed entries in order. Each entry is applied to a given state exactly
	// once. A slow Apply delays results and reads, but not elections, unless FastPath.CanApply has
	// returned true. A leader yields if one call takes longer than Options.DiskStall. A panic is
	// not recovered, because the state can no longer be trusted.
	Apply(b Batch)
	// Mark returns the metadata of the durable state, which is the state that survives a restart
	// without replaying the log. At startup, it must describe the current state. Afterward, the log
	// is never compacted past it. Mark must be fast.
	Mark() SnapshotMeta
	// Snapshot returns a consistent view of the state. The view must be no newer than the last
	// applied entry and no older than any position that Mark has returned. Creating it must be
	// fast, and it may be read concurrently with Apply.
	Snapshot() (Snapshot, error)
	// Restore reads a snapshot and stages it durably, while the current state remains in use. It
	// must read until io.EOF, because only that confirms that the snapshot is intact. If it fails,
	// it must remove any partial data.
	Restore(meta SnapshotMeta, r io.Reader) (Installation, error)
}

// EarlyApplier is an optional interface for a StateMachine. Such a machine receives entries as soon
// as they are committed, so that proposals and reads do not wait for this node's disk. Its durable
// state must never include an entry that is not durable in the local log.
type EarlyApplier interface {
	// LogSynced permits durable state up to index i, or up to a higher index from an earlier call.
	// It is called before the first Apply, and then often. It must not block.
	LogSynced(i Index)
}

// CongestionReporter is an optional interface for a StateMachine whose application rejects requests
// before Apply would block. Congestion then counts as a stall, like a blocked Apply.
type CongestionReporter interface {
	// IsCongested reports whether the state machine's disk is too far behind to accept more work.
	// It is called in the event loop and must not block.
	IsCongested() bool
}

// Batch is a sequence of committed entries for a StateMachine to apply.
type Batch struct {
	// Entries holds at least one entry and has no gaps. It includes no-op and configuration
	// entries, which advance the applied index.
	Entries []Entry
	// Results has one element per entry. The state machine sets the values that Node.Propose should
	// return.
	Results []any
	// Config is the configuration in effect after the last entry. A persistent state machine stores
	// it and returns it from Mark.
	Config Config
	// Fail reports that the state machine could not apply the batch and has failed permanently. It
	// must be called before Apply returns. No entry of the batch then counts as applied. Proposals
	// fail, as do reads that depend on unapplied entries, and the application must close the node.
	// Fail is nil if the state machine is not driven by a Node.
	Fail func(error)
}

// BatchHint is an optional interface for the values in Batch.Results. The leader briefly delays new
// proposals, so that the callers that have just received a result can share the next batch. By
// default, it expects one proposal for each result.
type BatchHint interface {
	// FollowUps returns the number of callers that the entry has unblocked.
	FollowUps() int
}

// Snapshot is a serialized state that can be streamed to another node.
type Snapshot interface {
	io.ReadCloser
	// Mark returns the metadata of the snapshot.
	Mark() SnapshotMeta
}

// Installation is a snapshot that has been staged alongside the current state.
type Installation interface {
	// Commit atomically and durably replaces the current state with the snapshot. Afterward,
	// StateMachine.Mark must return the snapshot's metadata with Installed set.
	Commit() error
	// Discard deletes the staged snapshot.
	Discard()
}
