// Package pacing implements the rules by which acquisitions wait during an overload. The section
// "Overload" of the protocol specification, client/README.md, defines them for all clients.
//
// A [Limit] bounds the acquisitions in flight, as instructed by a node. A [Backlog] holds the
// others, and selects the one to send next.
//
// The package is deterministic: the caller passes in the time, as an offset from any fixed origin.
// Its types are not safe for concurrent use.
package pacing
