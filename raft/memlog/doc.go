// Package memlog provides an in-memory [raft.Storage] for tests and for ephemeral nodes.
//
// # Durability
//
// A [Log] meets the guarantees of raft.Storage for the lifetime of the process. Its contents
// survive Close and can be recovered with [Log.Reopen]. They are lost when the process exits, so a
// node that uses a Log must restart with a new peer ID.
//
// # Concurrency
//
// As raft.Storage requires, a Log supports one writer and any number of concurrent readers.
package memlog
