// Package relay wraps a [raft.Transport] to reduce the number of messages that a leader sends in a
// large cluster.
//
// The leader divides the members into random groups and sends the messages for each group to one of
// its members, the relay. The relay forwards the messages to the rest of its group, collects their
// replies briefly, and returns them in one batch. The leader forms new groups every second.
//
// Every message keeps its sender, term and round, and no member replies on behalf of another. To
// Raft, a relay is just a network that may delay or drop messages, so the safety proof still
// applies.
//
// The following are always sent directly:
//
//   - Votes, TimeoutNow, surveys, reads and snapshots.
//   - All messages from a new leader, until it has had time to detect which members are responsive.
//   - Messages to a member that has not replied for two heartbeats, until new groups are formed. A
//     failed relay therefore cannot cut off a member for longer than that.
//
// [Router] makes the routing decisions. It has no clock or goroutines, so that the simulator in
// package rafttest can drive it. [Transport] runs a Router on a real transport.
package relay
