// Package reads builds the responses to queries: locks, lists, sessions, tokens, jobs, keys,
// history and the node's status.
//
// [Service.Execute] reads the state that this node has applied, and omits the locks that the caller
// may not see. For a linearizable read, the caller first waits for a read index. A stale read uses
// the state immediately, and its response states the age of that state.
//
// Keys, the liveness of sessions and the current cluster time come from the leader, through package
// link.
package reads
