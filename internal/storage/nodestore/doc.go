// Package nodestore manages a node's persistent data: its identity, its Raft log and its
// checkpoint. [Dir] stores them in a data directory, and [Memory] stores them in memory.
package nodestore
