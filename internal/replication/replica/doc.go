// Package replica holds the replicated state on one node. A [Replica] is the node's
// raft.StateMachine. It applies committed log entries to the in-memory lock table, and writes the
// changes to an on-disk checkpoint in the background.
//
//	r, err := replica.Open(replica.Options{Store: store, Applied: …})
//	go r.Run(ctx)                              // keeps the checkpoint up to date
//	node, err := raft.Start(raft.NodeOptions{Machine: r, …})
//	r.View(func(t *locktable.Table) { … })     // reads the table
//	outcome := result.Value.(*replica.Outcome) // the result of a proposal
//
// # Checkpoints
//
// The table tracks which records have changed. The Replica periodically cuts a change set, which
// holds the changes between two log entries and fits in one store transaction. Change sets are
// written in order. A record that is created and deleted between two cuts is never written, and a
// slower disk leads to longer intervals between cuts. The backlog of unwritten sets is bounded: if
// the disk cannot keep up, Apply blocks without holding any lock.
//
// Entries are applied once they are committed, even if this node's log write is still pending. A
// stalled disk therefore delays only the checkpoint; see [Replica.LogSynced].
//
// The sole voter of a cluster cannot fetch its state from another node. It therefore periodically
// writes a complete, verified backup of the checkpoint, and retains the log from that point (see
// [Replica.Mark]). If the checkpoint is corrupt, the state is rebuilt from the backup and the log.
// Other nodes write backups less often, and try their backup before they request a snapshot from
// the leader.
//
// # Concurrency
//
// The methods of raft.StateMachine follow the rules of that interface. All other methods are safe
// for concurrent use. Readers share a lock that Apply holds for at most 64 entries at a time, and
// that is never held during disk I/O. Run starts one additional goroutine, which exits before Run
// returns unless the disk hangs.
package replica
