// Package session tracks client sessions and decides when they expire.
//
// The package has two parts:
//
//   - [Table] is replicated state. It holds the sessions, their end reasons, and the stored results
//     that make retried requests idempotent. Package internal/locktable owns the table and updates it
//     when it applies a log entry.
//   - [Keeper] exists only on the leader. It extends a session's deadline when a keepalive arrives,
//     and reports the sessions that have expired. Keepalives are never written to the log.
//
// A session ID can be reused after its session has ended. A [Ref] identifies one instance of a
// session by its ID and the index of the log entry that opened it.
//
// # Using the Keeper
//
// Package internal/replication/leader drives the Keeper. A node creates one when it becomes leader
// and discards it when the term ends:
//
//	k := session.NewKeeper(term, now)       // queues keepalives until Start
//	k.Start(now, clock, table.LiveParams()) // once the first entry of the term is applied
//
// The leader's loop runs an iteration at least every [MaxLoopInterval]:
//
//	k.Step(now)                         // first; measures the time since the last iteration
//	k.KeepAlive(now, ka)                // for each keepalive; read now after receiving it
//	k.DisconnectedFrom(now, ref, node)  // the session's connection to node has closed
//	k.Opened(now, params)               // an applied entry opened a session
//	k.Ended(ref)                        // an applied entry ended a session
//	k.RoundDone(n, readIndex)           // a quorum acknowledged round n
//	out := k.Output(now, applied, work) // last, after all received input
//
// The leader acts on the [Output] immediately. It starts the quorum round, sends the responses, and
// proposes entries that end the expired sessions. These proposals carry the Keeper's term and are
// rejected in any other term. [Keeper.Stamp] returns the cluster time for every entry that the
// leader proposes.
//
// # Guarantees
//
// A keepalive extends the deadline as soon as the leader receives it. The response is [Renewed]
// only if a quorum round that started later has confirmed that the node is still the leader, and no
// Expire command has been proposed for the session in the meantime.
//
// A session expires only after a quorum round that started after its deadline, and only if no
// keepalive arrived before that round was acknowledged. A new leader grants every session its full
// TTL, measured from when it applied the first entry of its term. Time during which the leader's
// loop was paused does not count.
//
// A session that has had no connection and no keepalive for one second is reported as abandoned,
// without a quorum round. Its client may still be running, and a partitioned node may notify it of
// a grant. The applied state therefore makes the final decision: the entry ends the session only if
// the session holds no locks.
//
// # Clock safety
//
// A client must stop relying on its locks before the leader can grant them to another client. For
// each keepalive that is confirmed as renewed, both sides compute a deadline on their own clocks:
//
//   - The client starts counting before it sends the keepalive. It counts 99% of the TTL minus a
//     safety margin. The margin is one tenth of the TTL, up to a maximum of one second.
//   - The leader starts counting after it receives the keepalive. It counts the full TTL plus
//     0.1 s.
//
// The client's deadline is therefore earlier, unless the leader overestimates the elapsed time by
// more than the margin plus 0.1 s. The minimum TTL is one second, so this tolerance is at least
// 0.2 s. Clock faults are handled as follows:
//
//   - The clock of a node that forwards a keepalive has no effect. That node could only report the
//     forwarding delay, and the leader ignores it because the node's clock may have jumped.
//   - If the leader's clock jumps forward by more than 50 ms, the time since the last iteration is
//     discarded. The loop runs every 20 ms, so an interval above 50 ms indicates a late iteration
//     or a jump. This applies to any number of jumps.
//   - A smaller jump is counted, because it cannot be distinguished from elapsed time. The
//     tolerance covers four such jumps within the minimum TTL, and more within a longer TTL. A
//     clock that jumps continually is equivalent to a fast clock, and no clock may run more than 1%
//     fast.
//   - If the leader's clock jumps backward or stops, the leader underestimates the elapsed time,
//     and the session expires later.
//
// As a result, a session can outlast its TTL by up to 0.2 s: the extra 0.1 s, plus the time that
// the keepalive spent on the forwarding node.
//
// Leases expire by cluster time, which is counted in the same way, but without the extra 0.1 s.
// Cluster time never advances faster than the leader's clock, and a new leader resumes it from the
// applied state. With correct clocks, a lease therefore lasts at least its TTL from the time the
// leader received the request. A request that arrives between a large jump and the next iteration
// advances cluster time by 50 ms, like a small jump. Cluster time then pauses for 50 ms.
//
// The client applies its margin to leases too, which covers two small jumps per second. For a TTL
// below one second, the lock table extends the lease so that the total margin is still 0.1 s.
//
// If every iteration of a leader is late, discarding all intervals would stop time. From the fifth
// consecutive late iteration, each one therefore counts for up to 100 ms.
//
// # Concurrency
//
// Neither Table nor Keeper is safe for concurrent use. Both are deterministic: they do not read a
// clock, start goroutines or depend on map iteration order.
package session
