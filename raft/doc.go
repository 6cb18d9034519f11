// Package raft implements the Raft consensus algorithm, which replicates a log across a cluster of
// nodes. It follows Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"
// (2014), and Ongaro's thesis, "Consensus: Bridging Theory and Practice". Comments cite these as
// "Raft" and "thesis".
//
// # Usage
//
// Implement [StateMachine], write the initial configuration with [Bootstrap], and call [Start] on
// each node. Replicate commands with [Node.Propose] on the leader. Call [Node.Read] on any node
// before a linearizable read of its state machine.
//
// # Layers
//
// The package has three layers:
//
//   - [Core] is the algorithm. It is a deterministic state machine with no clock, goroutines or
//     I/O. Its inputs are messages and time, and its outputs are messages, writes and commits.
//   - [Engine] schedules those outputs for the disk, the network and the [StateMachine]. It
//     performs no I/O either, so a simulator can run the same code as production.
//   - [Node] runs an Engine with a [Storage] and a [Transport].
//
// The files named node*.go contain Engine and Node. All other files belong to Core.
//
// # Proposals
//
// An event loop owns the Engine. Each iteration processes all pending messages, proposals and
// reads. The loop never blocks on the disk, the network or the StateMachine, which run on separate
// goroutines. A proposal goes through these steps:
//
//  1. The leader encodes the proposal as a checksummed entry. The same bytes are sent to peers and
//     written to disk.
//  2. The leader sends the entry and writes it to its own disk in parallel. Each node combines its
//     pending writes into one write and one sync. A message that depends on durable state, such as
//     a vote or the reply to an Append, is sent after that write.
//  3. An entry from the leader's current term is committed once it is durable on a quorum. The
//     leader's disk counts like any other.
//  4. Each node applies the entries that are committed and on its own disk. An [EarlyApplier]
//     does not wait for that disk. The leader returns the results to the callers.
//
// On a lightly loaded node, switching between these goroutines is a large part of the cost of a
// proposal. [FastPath] removes most switches, except for the one to the goroutine that writes the
// log.
//
// # Reads
//
// Linearizable reads use the ReadIndex protocol and do not write to disk. The leader returns its
// commit index once a quorum acknowledges a heartbeat sent after the request. The requesting node
// then waits until it has applied that index.
//
// # Snapshots
//
// A snapshot is sent as a separate stream. The receiver stages the whole snapshot on disk while its
// current state remains in use. If the Core accepts the snapshot, the StateMachine installs it
// atomically, and then the log is reset to start after it. A node that crashes between these two
// steps completes the reset when it restarts.
//
// # Stalls
//
// Heartbeats and their replies never wait for a disk, so a leader keeps its role and serves reads
// even if all disks are stalled. An election does need the disks of a quorum. A stalled leader
// therefore yields only if the other voters can replace it.
//
// A leader is stalled if a log write, a disk read or the StateMachine has been blocked for
// Options.DiskStall, or if it has reached too few working disks to commit for that long. It then
// repeats a [Survey]: each follower requests a write from the other voters, and reports whether a
// quorum without the leader has completed it. A survey needs neither the leader's disk nor its
// log. A link to one member of the healthy quorum is enough, and a leader without such a link has
// lost its own quorum and steps down anyway.
//
// After a successful survey, the leader transfers leadership to the follower that reported it. If
// that follower is far behind, or if the transfer times out and another survey succeeds, the leader
// steps down instead. A leader that still commits and applies entries (see [EarlyApplier]) yields
// only to a follower whose own disk is fast, until the stall has lasted ten times
// Options.DiskStall. [Status] reports stalled writes.
//
// # Failover
//
// By default, a leader sends a heartbeat every 60 ms, and a follower campaigns after a randomized
// election timeout of 1 to 2 s. A hint, which is evidence that the leader may have failed, starts
// the election earlier:
//
//   - If the connection to the leader closes or is refused, the follower campaigns after 1.5
//     heartbeat intervals. If the leader is alive, its next heartbeat cancels the campaign.
//   - If all connections to the leader have closed and nothing is listening on its address, the
//     follower campaigns after 0.25 intervals, which lets the other voters detect the failure too.
//   - If no message arrives from the leader for 4 intervals, the follower suspects it. The follower
//     waits 3 more intervals before it campaigns, in case the leader has only paused. If recent
//     heartbeats were regular, it suspects the leader after 3 intervals and waits only 1.25 more.
//   - If a failure detector suspects the leader (see [Node.Suspect]), the hint counts only if the
//     leader has also missed several heartbeats.
//
// Voters stagger their campaigns in ID order, so that simultaneous hints do not split the vote. A
// voter grants a PreVote only if it has a hint of its own or its election timeout has passed.
//
// Several rules limit the cost of false hints. A follower that was paused itself waits for one more
// heartbeat interval. A follower acts on at most three hints about a leader in ten election
// timeouts, and then relies on the timeout alone. If a leader pauses and then resumes, its
// followers remember the length of the pause for sixty election timeouts. During that period, they
// tolerate pauses of up to three times that length, but never longer than the election timeout.
package raft
