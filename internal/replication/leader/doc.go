// Package leader implements the work that only the Raft leader does. It stamps commands (writes
// the cluster time into them), confirms keepalives and ends expired sessions.
//
//	l := leader.New(leader.Options{Raft: node, State: replica, Respond: respond})
//	go l.Run(ctx)
//
// [Core] makes the decisions, without a clock or goroutines. [Leader] creates a Core for each term
// in which the node is the leader, and executes its decisions. A [session.Keeper] in the Core
// tracks the session deadlines.
//
// The node notifies the Leader of role changes (SetSoftState), applied entries (Applied),
// keepalives (KeepAlive) and closed client connections (Disconnected). Client commands go through
// Submit, because only the leader has the current cluster time.
//
// # Safety
//
// The Keeper of a term starts once this node has applied an entry of that term. After that point,
// no entry from an earlier term can change the sessions.
//
// Every proposal carries the term in which it was decided or stamped, and Raft rejects it in any
// other term. Otherwise, a leader that was deposed and reelected could propose a command with a
// timestamp from its earlier term, which could end a lease early.
//
// A quorum round confirms that this node is still the leader. It is a call to raft.Node.Read,
// followed by a check that this node is the leader of the Keeper's term. The check is necessary
// because another leader may have served the read. It is sufficient because leadership within a
// term is uninterrupted: if the node is still the leader of the term, it served the read itself.
//
// A keepalive renews the TTL from the time at which the leader receives it. Keepalives trigger an
// iteration of the loop at most every 10 ms, so that one round confirms many of them.
//
// # Concurrency
//
// All methods of a Leader are safe for concurrent use. One mutex guards the Core, and it is never
// held across I/O or a channel operation. Code that also needs the lock table's mutex must
// acquire that mutex first.
package leader
