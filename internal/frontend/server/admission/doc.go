// Package admission limits the number of connections to the client port.
//
// The role of a connection is unknown until its Hello arrives, so a new connection starts out as
// pending. It then becomes a regular client, a read-only client or a node. Read-only clients are
// admitted beyond the client limit. Each role has its own limit, so that clients cannot lock out
// other nodes or prevent an operator from inspecting the node.
//
// The package performs no I/O and reads no clock, which lets the simulator use it too.
package admission
