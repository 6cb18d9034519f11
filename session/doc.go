// Package session keeps track of the clients' sessions: which are alive, and when each one expires.
//
// It has two halves:
//
//   - [Table] is replicated state: the sessions, how they ended, and the results of their requests, so that a repeated request takes effect
//     once. Package lockd/locktable owns it, and changes it when a log entry is applied.
//   - [Keeper] exists on the leader only. It moves the deadline of a session when a KeepAlive arrives, which never enters the log, and says
//     which sessions have expired.
//
// An id can be opened again after its session has ended. A [Life] names one opening: the id, and the index of the log entry that opened it.
//
// # Usage of the Keeper
//
// Package internal/replication/leader drives it. A node that becomes leader makes a Keeper, and drops it when its term is over:
//
//	k := session.NewKeeper(term, now)                    // holds KeepAlives back
//	k.Start(now, clock, table.Lives())                   // once the leader's own first entry is committed and applied
//
// The leader's loop takes a turn at least every [TurnMax]:
//
//	k.Turn(now)                                          // first: measures how late the loop is
//	k.KeepAlive(now, ka)                                 // for each KeepAlive; now is read after it was received
//	k.DisconnectedFrom(now, life, node)                  // a node saw the session's connection close
//	k.Opened(now, terms), k.Ended(life)                  // effects of applied entries
//	k.RoundDone(n, readIndex)                            // a quorum acknowledged round n
//	out := k.Output(now, applied, work)                  // last, when all that had arrived was passed on
//
// The leader then carries out the [Output] at once: it begins the quorum round, sends the answers, and proposes entries that end the
// expired sessions. Those proposals name the Keeper's term and are refused in any other. [Keeper.Stamp] returns the cluster time for every
// entry that the leader proposes.
//
// # Guarantees
//
// A KeepAlive moves the deadline when the leader receives it. It is answered as renewed after a quorum round that began later has confirmed
// that the node still leads, and only if no Expire of the session was proposed meanwhile.
//
// A session expires only after a quorum round that began after its deadline, and only if no KeepAlive was received before that round was
// acknowledged. After a change of leader every session has its full TTL again, counted from when the new leader applied its first entry.
// Time in which the leader's loop stood still does not count.
//
// A session without a connection that sent no KeepAlive for a second is reported as deserted, without a quorum round. Its client may be
// alive, and a node that is cut off may tell it of a grant. So the applied state decides: the entry ends the session only if it holds nothing.
//
// # Why a client knows of the end of its session before anybody else can hold its locks
//
// The client counts by its own clock, from before it sent a KeepAlive that was answered as renewed. It counts 99 % of the TTL less a margin
// of a tenth of the TTL, at most a second. The leader counts by its own clock, from after it received that KeepAlive: the whole TTL and 0.1 s
// more. So the client is first, unless the leader's clock shows more time than has passed by more than the margin and 0.1 s. The shortest
// TTL is a second, so that is at least 0.2 s. No other clock matters:
//
//   - A node that passes a KeepAlive on could only say how long it took. The leader ignores that, as the node's clock may have leapt.
//   - If the leader's clock leaps ahead by more than 50 ms, the time since the last turn does not count. The loop turns every 20 ms, so a turn
//     that comes more than 50 ms after the last one was late or has met a leap, however often that happens.
//   - A smaller leap counts, as nobody can tell it from time. Four of them within the shortest TTL do no harm, more within a longer one. A
//     clock that leaps all the time is one that runs fast, and a clock must not run fast by more than 1 %.
//   - If the leader's clock falls back or stands still, less time counts than has passed, and the session ends later.
//
// Leases end by cluster time, which is the same count, at their TTL and not later. The client has its margin there too, and two small leaps
// within a second do no harm.
//
// The price is that sessions end up to 0.2 s later than their TTL says: the 0.1 s, and what the KeepAlive waited at the node that passed it
// on. On a leader whose every turn is late, up to 100 ms count for each turn from the fifth on, or time would stand still.
//
// # Concurrency
//
// Neither half is safe for concurrent use. Neither reads a clock, starts a goroutine, or depends on the order of a map.
package session
