// Package server implements the client port of a node. It serves clients and other nodes, and
// forwards commands and keepalives to the leader.
//
//	s, err := server.New(server.Options{Listener: l, State: replica, Raft: node, ...})
//	go s.Run(ctx)
//
// The node notifies the server of applied entries ([Server.Applied]), installed snapshots
// ([Server.SnapshotInstalled]), leader changes ([Server.SetSoftState]) and the local leader's
// keepalive responses ([Server.DeliverKeepAlives]).
//
// # Subpackages
//
//   - admission limits the number of connections.
//   - conn reads and writes frames, and bounds the memory of their buffers.
//   - fairqueue schedules commands fairly among identities and connections.
//   - overload delays acquisitions while the cluster cannot keep up with them.
//   - quota enforces the request rate and the connection limit of each identity.
//   - watch delivers lock events to watchers.
//
// # Request handling
//
// The table in requests.go describes every request type.
//
//   - A command is proposed directly if this node is the leader. Otherwise it is sent in a Forward
//     message over the link, the node's single connection to the leader. A command is forwarded at
//     most once. If the link fails, the outcome is unknown and the client retries. Commands wait
//     while there is no leader.
//   - Keepalives are batched and sent to the leader in a Digest message. The leader batches the
//     keepalives of its own clients too.
//   - A linearizable read obtains a read index, waits until this node has applied it, and then
//     reads the local state. The pending reads of a connection share one read index. A stale read
//     uses the local state immediately.
//
// # Ordering
//
// A connection subscribes to a session's events before its command is submitted, so it receives
// every event that the command causes. Events are queued in log order as entries are applied, and a
// keepalive response is queued once its read index is applied. Both use the connection's urgent
// queue, which is written before the responses to requests.
//
// Grants of session holds use the urgent queue too, so that a revocation cannot overtake them. When
// a connection subscribes to a session, it first receives the session's pending breaks and recent
// revocations; see revocations.go.
//
// Installing a snapshot skips events. The server therefore closes all connections that have
// subscriptions, and their clients reconnect and retry. Watchers stay connected and receive the
// current state.
//
// # Disk stalls
//
// Keepalives need no disk. While commands wait for one, their clients receive DiskStalled events;
// see disk_stall.go.
//
// # Watches
//
// Package watch keeps the recent events and delivers them. Watching connections use a separate
// worker, so they delay neither the application of entries nor other clients.
//
// # Limits
//
// [Limits] bounds the number of connections, the requests in flight, the size of their commands,
// the subscriptions per connection, and the time that a client may take to send or read. The server
// rejects requests that exceed a limit, and disconnects clients that are too slow.
//
// All clients share one memory budget for partially received frames and unread responses. A stalled
// client is disconnected when other clients need its memory. Commands are scheduled round-robin
// across connections, and connections with many commands in flight share a small window; see
// package fairqueue. Connections from other nodes have a separate limit, so that clients cannot
// lock them out.
//
// Invalid input closes a client connection only if the start of the next frame is unknown.
// Otherwise the server rejects just the invalid frame.
//
// # Concurrency
//
// All methods are safe for concurrent use. Each connection has one reader goroutine. A few shared
// workers send the results of commands and perform non-blocking writes. A connection has additional
// goroutines only while it waits for a full socket or a read index. A lightly loaded node bypasses
// the workers: the goroutine that forwards or completes a command also writes the message.
// Traced and audited commands still complete on a worker of the leader, to keep the exporter and
// the audit log out of the Raft loop.
//
// The lock order is: Server, subscriptions or watch hub, forwarder, link, stream, workers. The
// flushMu of keepAliveBatcher is acquired before the mutexes of the components that receive its
// batches. No mutex is held during I/O or while waiting.
package server
