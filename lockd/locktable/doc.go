// Package locktable is the replicated state of lockd: who holds which lock, who waits, and in which order.
//
// A [Table] is a deterministic state machine. It reads no clock, starts no goroutine and does no I/O: the same log entries in the same order
// give the same state, replies and effects on every node. It owns the [session.Table] and the cluster clock, so that one entry decides
// sessions, locks and time together.
//
// # Usage
//
// One goroutine owns a Table, the one that applies committed entries:
//
//	data := locktable.Encode(&locktable.Acquire{…})   // a client's request, encoded by the node that received it
//	locktable.SetStamp(data, keeper.Stamp(now))       // the leader, just before it proposes
//	…                                                 // Raft
//	applied, err := table.Apply(index, term, data)    // every node, in the order of the log
//	if err != nil { stop the node }                   // a command of an unknown version or shape
//	for _, e := range applied.Effects { … }           // valid until the next Apply
//	if table.Full() { changes := table.Cut() … }      // for the checkpoint, between two entries
//
// Whoever proposes bytes that came over a network decodes them first ([Decode]): what does not decode must not enter the log. What decodes
// but breaks a rule of its fields gets the reply [Invalid] from Apply.
//
// The leader also drives a [session.Keeper]. The effects Opened and Ended go to it. The sessions that it reports as expired come back as
// [Expire] commands, its ticks as [Tick] commands, both with its term. [Table.Work] tells it when the table needs a tick.
//
// # Time
//
// Every command carries the cluster time at which the leader proposed it. Apply first moves the table's clock to that time, never back, and
// from then on decides by the clock alone. Next it ends what is due (leases, lock-delays, limits of waits) in the order of deadline and
// entry, as far as the entry's budget goes. Then it runs the command.
//
// A session that has ended, and a wait or a lease whose time is up, gets no lock and has no valid token from that moment on. Its records may
// stay for some more entries, and keep others out until they are removed. A command first removes those of the names that it is about.
//
// # Bounded entries
//
// No entry changes more than [EntryRecordsMax] records or about [EntryBytesMax] bytes of them, or takes more than [EntryStepsMax] steps. The
// rest (records of dead sessions, due deadlines, waiters of a lock that came free) is left to the next [Tick], of any leader. That it is left
// is part of the state. [Table.Cost] returns what the last entry took; it depends on the state alone, as it decides what is left.
//
// When a lock comes free, only the waiters are looked at that it did not admit before. So each wait is looked at once for each of its names,
// however many wait beside it.
//
// # Cluster versions
//
// The state holds the version by which all nodes apply entries; see version.go. Version 1 is that of the first release. It treats records that
// are about to be removed as gone, and takes as many steps as that needs. What only version 1 needs is in released.go.
//
// # Records
//
// The state is a set of records: sessions, holds, waits, revocations and the shared state of locks.
// [Table.Cut] returns the records that changed since the last Cut, encoded. A [Loader] builds a
// Table from records. [Table.Hash] is the sum of the hashes of all records, the clock and the
// counters: it is equal on all nodes at an equal index.
//
// # Concurrency
//
// A Table is not safe for concurrent use. What its methods return (views, records, changes) never changes afterwards, except
// Applied.Effects.
package locktable
