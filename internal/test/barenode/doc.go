// Package barenode runs nodes that have storage, replicated state and Raft, but no client service.
// It is for tests of cluster bootstrap and recovery.
package barenode
