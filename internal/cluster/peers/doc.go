// Package peers implements the communication between nodes that is not part of Raft itself:
//
//   - [Request] and [Response] are the peer RPCs on the Raft port, and [CodeOf] classifies their
//     errors.
//   - [Detail] is a node's response to a probe of its Raft port.
//   - [Directory] tracks the names and client addresses of the members.
//   - [Checker] tests connectivity to other nodes and compares their clocks.
package peers
