// Package bootstrap brings a node into its cluster: it opens the log and the Raft port, and creates the cluster with the other nodes if there is
// none yet. docs/architecture.md has the ways in which that happens.
package bootstrap
