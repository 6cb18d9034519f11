// Package server is the client-facing server of a node. It serves the client port, for clients and for the other nodes, and is itself a client
// of the node that leads.
//
//	s, err := server.New(server.Options{Listener: l, State: replica, Raft: node, LocalLeader: leader, …})
//	go s.Run(ctx)
//
// A Server is told of applied entries (Applied), of a snapshot that has replaced the state (Installed), of changes of the role (Standing), and
// of the leader's answers to KeepAlives (Answers).
//
// # Subpackages
//
//   - admission limits the number of connections.
//   - conn reads and writes frames, and bounds the memory of their buffers.
//   - fairqueue schedules commands fairly among identities and connections.
//   - quota enforces the request rate and the connection limit of each identity.
//   - watch delivers lock events to watchers.
//
// # The way of a request
//
// The table in requests.go describes every request type.
//
//   - A command goes into the log if this node leads. Otherwise it goes to the leader, in a Forward over the one connection that the node has
//     to it. It is sent once: when that connection breaks, the outcome is unknown, and the client repeats the command. Commands wait while
//     there is no leader.
//   - KeepAlives are collected and go to the leader together, as a Digest. The leader collects those of its own clients too.
//   - A linearizable read asks for a read index, once for all reads that wait on the connection, and is answered from the state when this node
//     has applied that index. A stale read is answered from the state at once.
//
// # Order
//
// A connection subscribes to the events of a session before its command is passed on, so it misses nothing that the command causes. It gets
// the events of a session in the order of the log: they are queued as entries are applied, and the answer to a KeepAlive when its read index
// is. Both go into the connection's urgent queue, which overtakes the answers to requests.
//
// Grants of session holds use the urgent queue too, so that a revocation cannot overtake them. A new
// subscription is first sent the session's breaks and recent revocations; see revocations.go.
//
// A snapshot that replaces the state skips events. The server then closes the connections that have named a session, and their clients ask again.
// Those who watch are told the state.
//
// # Watching
//
// Package watch keeps the recent events and delivers them. Watching connections have their own
// worker, so they delay neither the application of entries nor other clients.
//
// # Limits
//
// [Limits] bound the connections, the unanswered requests, the bytes of their commands, the sessions named on a connection, and how long a
// client may take to send and to read. A request beyond them is refused; a client that is too slow is closed. All clients share one budget of
// memory for frames that have not arrived whole and answers that are not read. A client that keeps others waiting for it is closed too.
// Connections take turns when their commands go to the log. Other nodes are counted apart, so that clients cannot keep them out.
//
// A connection that sends nonsense is closed only if it is not known where the next frame begins. Otherwise that one frame is refused.
//
// # Concurrency
//
// All methods are safe for concurrent use. Each connection has a goroutine that reads. A few workers, shared by all connections, pass on the
// outcomes of commands and write what the sockets take at once. A connection has further goroutines only while it waits for a full socket or
// for a read index.
//
// Locks are taken in this order: Server, subscriptions or watches, routes, link, stream, workers. The lock that keeps KeepAlives in order comes before
// those of whom they are handed to. None is held across I/O or a wait.
package server
