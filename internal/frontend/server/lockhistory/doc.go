// Package lockhistory records a node's history of locks, and responds to queries about it.
//
// A [Service] passes each applied entry to two recorders: a [history.Log], which keeps recent holds
// and wait statistics in memory, and an optional [historystore.Store] on disk. A query combines
// their records with the current holds in the lock table. The response covers only this node, and
// the client merges the responses of all nodes.
//
// The caller authorizes requests. All methods are safe for concurrent use.
package lockhistory
