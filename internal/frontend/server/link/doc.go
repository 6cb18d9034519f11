// Package link connects a node to the leader. It carries the work that only the leader can do:
// commands, keepalives, reads of keys and liveness requests. The same calls work if this node is
// the leader.
//
//   - A [Router] tracks the leader and maintains the link, the node's single connection to it. A
//     command is proposed directly if this node is the leader, and is otherwise sent in a Forward
//     message. It is forwarded at most once. If the link fails, the outcome is unknown and the
//     client retries. Commands wait while there is no leader.
//   - A [Batcher] collects keepalives and sends them to the leader in a Digest message. The leader
//     batches the keepalives of its own clients too.
//   - [Peers] is the leader's side. It serves the links of the other members.
//
// # Lock order
//
// The router's mutex is acquired before a link's, and a link's before its stream's. The mutex of
// Peers is acquired before a stream's. The flushMu of a Batcher is acquired before the mutexes of
// the components that receive its batches.
package link
