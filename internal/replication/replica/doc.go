// Package replica is the state of one node: the lock table in memory, changed by the committed entries of the log, and its checkpoint on disk,
// which is written some time later. A [Replica] is the raft.StateMachine of a node.
//
//	r, err := replica.Open(replica.Options{Store: store, Applied: …})
//	go r.Run(ctx)                                       // keeps the checkpoint up to date
//	node, err := raft.Start(raft.NodeOptions{Machine: r, …})
//	r.View(func(t *locktable.Table) { … })              // read
//	outcome := result.Value.(*replica.Outcome)          // of a proposal
//
// # The checkpoint
//
// The table knows which records have changed. They are written in sets, each the changes between two entries and no larger than one
// transaction of the store, in their order. A record that came and went between two sets is never written. The slower the disk, the longer
// changes gather. Their amount is bounded: when the disk cannot follow, Apply waits, with nothing locked.
//
// The only voter of a cluster cannot get its state from another node. So it writes a whole, verified backup copy of the checkpoint from time to
// time, and Mark keeps the log that follows the copy: if the checkpoint is found damaged, the two give the state again. Other nodes write a copy
// too, less often, and try it before they ask the leader.
//
// # Concurrency
//
// The methods of raft.StateMachine are called as raft says; everything else is safe for concurrent use. Readers share one lock, which Apply
// takes for at most 64 entries at a time. Nothing waits for a disk while it is held. Run starts one more goroutine, and ends it before it
// returns unless the disk hangs.
package replica
