// Package leader is what a node does only while it leads: it stamps commands with cluster time, confirms KeepAlives, and ends the sessions
// that have expired.
//
//	l := leader.New(leader.Options{Raft: node, State: replica, Answer: server.Answers})
//	go l.Run(ctx)
//
// [Core] decides, without a clock or a goroutine. [Leader] runs a Core for each term that the node leads, and carries out what it decides.
// Both rest on a [session.Keeper], which knows the deadlines.
//
// A Leader is told of changes of the role (Standing), of applied entries (Applied), and of the clients' KeepAlives and closed connections
// (KeepAlive, Disconnected). Commands of clients pass through Submit, as only the leader knows the cluster time.
//
// # Rules
//
// The Keeper of a term starts when an entry of that term has been applied here: from then on nothing of an earlier term can change the
// sessions. Every proposal names the term in which it was decided or stamped, and Raft refuses it in any other. A stamp of a leader that was
// deposed and came back could end a lease early.
//
// A quorum round is a raft.Node.Read, followed by the question whether this node still leads the Keeper's term. The read alone may have been
// answered by another leader. A node leads a term without a break, so if it still does, it was the one who answered. So Raft needs no second kind
// of round.
//
// A KeepAlive counts from when it was received. The loop takes a turn for KeepAlives at most every 10 ms, so that one round serves many.
//
// # Concurrency
//
// All methods of a Leader are safe for concurrent use. One mutex guards the Core. It is never held across I/O or a channel operation, and is
// taken after the lock of the table where both are needed.
package leader
