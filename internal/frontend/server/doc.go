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
// A [Server] creates its parts, runs them and passes the notifications on. No part points back to
// it. This package accepts connections (listener.go) and reads the messages of clients (client.go).
// Each of these packages imports only packages below it:
//
//   - reads builds the responses to queries.
//   - link carries commands, keepalives and reads to the leader, and serves them on the leader.
//   - subscription sends the events of sessions and leases to their connections.
//   - command admits, schedules, proposes and completes commands.
//   - policy applies the access rules and the quotas, and emits audit records.
//   - local describes this node and its replica of the lock table.
//   - request describes every request type, and counts the requests in flight.
//
// They build on these mechanisms:
//
//   - admission limits the number of connections.
//   - conn reads and writes frames, and bounds the memory of their buffers.
//   - fairqueue schedules commands fairly among identities and connections.
//   - lockhistory records and queries the history of locks.
//   - overload delays acquisitions while the cluster cannot keep up with them.
//   - page limits the size of a response.
//   - quota enforces the request rate and the connection limit of each identity.
//   - watch keeps the recent lock events, and delivers them to watchers.
//
// # Request handling
//
//   - A command passes policy, subscribes the connection to its events, and enters the pipeline of
//     package command. Package link then proposes or forwards it. The result returns to the
//     connection in client_commands.go.
//   - A keepalive subscribes the connection too, and joins a batch in package link.
//   - A linearizable read obtains a read index, waits until this node has applied it, and then
//     reads the local state. The pending reads of a connection share one read index. A stale read
//     uses the local state immediately. See client_queries.go.
//
// Package subscription states the order of events and responses. Installing a snapshot skips
// events, so the server closes all connections that have subscriptions. Watchers stay connected and
// receive the current state.
//
// # Disk stalls
//
// Keepalives need no disk. While commands wait for one, their clients receive DiskStalled events;
// see disk_stall.go.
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
// the audit log out of the Raft loop. Watching connections use a separate worker, so they delay
// neither the application of entries nor other clients.
//
// The lock order is: listener or client set, subscription hub or watch hub, router, link, stream,
// workers. Package link has the order of its other mutexes. No mutex is held during I/O or while
// waiting.
package server
