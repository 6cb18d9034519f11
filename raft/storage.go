package raft

import "errors"

// Storage.Write may wrap these errors if a write failed without any effect and can be retried.
var (
	// ErrDiskFull means that there was not enough disk space for the write.
	ErrDiskFull = errors.New("raft: disk full")
	// ErrResourceExhausted means that the operating system ran out of file descriptors or memory.
	ErrResourceExhausted = errors.New("raft: out of file descriptors or memory")
)

// retryableCause returns ErrDiskFull or ErrResourceExhausted if err wraps it, and nil otherwise.
func retryableCause(err error) error {
	for _, e := range []error{ErrDiskFull, ErrResourceExhausted} {
		if errors.Is(err, e) {
			return e
		}
	}
	return nil
}

// Storage persists a node's log and hard state. Write, Compact and Close are called by one
// goroutine at a time. Read may be called concurrently with them.
//
// Package raft/wal implements Storage, and package raft/rafttest has a conformance test suite.
type Storage interface {
	// Load returns the state that the storage contained when it was opened. It is called once,
	// before any other method.
	Load() (State, error)
	// Write performs ws in order and returns once they are durable. A crash before Write returns
	// may preserve any prefix of ws, and a torn write counts as not written. An error that wraps
	// ErrDiskFull or ErrResourceExhausted leaves the storage unchanged. Any other error is fatal.
	Write(ws []Write) error
	// Read returns consecutive entries from the range [lo, hi], starting at lo. It returns at least
	// one entry and stops at about maxBytes. The caller requests only entries whose Write has
	// returned. If lo has been compacted, the error wraps ErrCompacted.
	Read(lo, hi Index, maxBytes int) ([]Entry, error)
	// Compact allows the storage to discard the entries up to and including upTo. It returns the
	// position before the first remaining entry.
	Compact(upTo Index) (Position, error)
	// Close releases the storage's resources. It does not make any data durable.
	Close() error
}

// ErrCompacted is wrapped by the error from Storage.Read if the entries have been compacted.
var ErrCompacted = errors.New("raft: log is compacted")

// State describes the contents of a Storage.
type State struct {
	Hard HardState
	// Base is the position before the first entry, or zero if the log was never compacted. Its
	// Config is the configuration in effect at that position. Its Installed field is not stored.
	//
	// A node whose state machine has lost its state uses Base.Config to find the voters. It can
	// then win an election if it has the most up-to-date log, and transfer leadership afterward.
	Base SnapshotMeta
	// Last is the index of the last entry, or Base.Index if the log is empty.
	Last Index
	// Runs holds the terms of the entries after Base. A new run starts wherever the term changes.
	Runs []TermRun
	// Configs holds the KindConfig entries after Base, in order.
	Configs []Entry
}

// TermRun is a range of entries with the same Term. It extends from First to the next run.
type TermRun struct {
	First Index
	Term  Term
}

// Write is one update to a node's durable state. Its fields are applied in declaration order.
type Write struct {
	// Seq is the sequence number of the write. The numbers are consecutive until the node restarts.
	// Durability is tracked by Seq and not by index and term, because an entry can be overwritten
	// and restored while its first write is still in flight.
	Seq uint64
	// Reset, if its Index is not zero, discards the whole log after a snapshot has been installed.
	// The new log starts after this position.
	Reset SnapshotMeta
	// Hard, if not zero, is the new hard state.
	Hard HardState
	// TruncateFrom, if not zero, removes the entries from this index onward.
	TruncateFrom Index
	// Entries are appended directly after the last entry.
	Entries []Entry
	// Then holds messages that may be sent once this write and all earlier ones are durable. A
	// Storage ignores this field.
	Then []Message
}

// Empty reports whether w contains nothing to persist.
func (w Write) Empty() bool {
	return w.Reset.Index == 0 && w.Hard == HardState{} && w.TruncateFrom == 0 && len(w.Entries) == 0
}
