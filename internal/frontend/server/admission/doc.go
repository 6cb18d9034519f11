// Package admission limits the number of connections to the client port.
//
// The role of a connection is unknown until its Hello arrives, so a new connection starts out as
// pending. It then becomes a client, a guest or a node. A guest is a read-only client that is
// admitted beyond the client limit. Each role has its own limit, so that clients cannot lock out
// other nodes or an operator who wants to inspect the node.
//
// The package performs no I/O and reads no clock, which lets the simulator use it too.
package admission
