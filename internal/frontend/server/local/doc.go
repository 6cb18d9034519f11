// Package local gives the parts of the server a view of the node on which they run.
//
// A [Node] identifies the node, its cluster and the other nodes. A [Replica] reads the node's copy
// of the lock table, and tracks how current that copy is.
package local
