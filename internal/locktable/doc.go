// Package locktable implements the replicated state of lockd: the holders of each lock and the
// queues of its waiters.
//
// A [Table] is a deterministic state machine. It reads no clock, starts no goroutines and performs
// no I/O, so the same sequence of log entries produces the same state, replies and effects on every
// node. It owns the [session.Table] and the cluster clock, so that one entry updates sessions,
// locks and time atomically.
//
// # Usage
//
// A Table is owned by the goroutine that applies committed entries:
//
//	// On the node that received the client's request:
//	data := locktable.Encode(&locktable.Acquire{...})
//
//	// On the leader, just before it proposes the entry:
//	locktable.SetStamp(data, keeper.Stamp(now))
//
//	// On every node, in log order:
//	applied, err := table.Apply(index, term, data)
//	if err != nil {
//		// The command is malformed or unsupported. Stop the node.
//	}
//	for _, e := range applied.Effects {
//		// Handle e. The slice is valid until the next call to Apply.
//	}
//	if table.Full() {
//		changes := table.Cut() // Write these to the checkpoint.
//	}
//
// Malformed commands must not enter the log, so data received from the network must be checked with
// [Decode] before it is proposed. A well-formed command with an invalid field gets the reply
// [Invalid].
//
// The leader also drives a [session.Keeper] and passes the [Opened] and [Ended] effects to it. The
// leader proposes the Keeper's expirations as [Expire] commands and its ticks as [Tick] commands,
// both with the leader's term. [Table.Work] reports when the table needs a tick.
//
// # Time
//
// Every command carries the cluster time at which the leader proposed it. Apply first advances the
// table's clock to that time. The clock never moves backward, and it is the only source of time for
// the rest of the entry. Apply then fires the expired deadlines of leases, lock-delays and waiters,
// ordered by time and entry index, as far as the entry's budget allows. Finally it executes the
// command.
//
// Points in time, such as [Holder.Since], are cluster timestamps even though their type is
// time.Duration. To get an elapsed time, subtract the timestamp from [Table.Clock].
//
// # Obsolete records
//
// A record becomes obsolete when its session ends or its deadline passes. From that moment an
// obsolete waiter is never granted, and the token of an obsolete hold is invalid. The record may
// remain for a few more entries and blocks other requests until it is removed. A command first
// removes the obsolete records of the locks that it names.
//
// # Bounded entries
//
// An entry changes at most [MaxEntryRecords] records with about [MaxEntryBytes] bytes, and takes at
// most [MaxEntrySteps] steps. The remaining work of removing obsolete records, firing deadlines and
// granting waiters is deferred to the next [Tick]. Deferred work is part of the replicated state,
// so any leader can resume it. [Table.Cost] returns the cost of the last entry. The cost determines
// which work is deferred, so it depends only on the replicated state.
//
// When a lock is freed, the table examines only the waiters that the lock did not admit before.
// Each waiter is therefore examined once for each of its names, regardless of the length of the
// queue.
//
// # Slots
//
// Slots are numbered from 1 in [Reply.Slot] and in the stored records, where 0 means no slot. Only
// [Holder.Slots] numbers them from 0.
//
// # Pools
//
// A pool grants any free one of its items, or distributes them among its members; see [SetPool].
// Every node derives the same assignment while it applies entries, so no plan is logged. The rules
// are at the top of pool_balance.go.
//
// # Cluster versions
//
// The state includes a cluster version, which selects the rules by which all nodes apply entries.
// See [Upgrade]. Version 1 is the behavior of the first release, which skips obsolete records in
// every check and does not limit the number of steps. The code that is specific to version 1 is in
// compat_v1.go.
//
// # Records
//
// The state is a set of records: sessions, holds, waiters, revocations, tombstones, runs, ledgers,
// pools and the expanded state of locks. [Table.Cut] returns the encoded records that changed since
// the last Cut, and a [Loader] builds a Table from records. [Table.Hash] sums the hashes of all
// records, the clock and the counters. All nodes have the same hash at the same log index.
//
// # Concurrency
//
// A Table is not safe for concurrent use. The views, records and change sets that its methods
// return are never modified afterward. The exception is [Applied], whose slices are reused by the
// next call to Apply.
package locktable
