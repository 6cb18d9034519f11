// Package lockd is a node of the lock service, to be run as a daemon (cmd/lockd) or inside another program.
//
// A node without a list of members is a cluster of its own:
//
//	server, err := lockd.New(lockd.Config{DataDir: "/var/lib/lockd"})
//	if err != nil { … }
//	defer server.Close()
//	err = server.Run(ctx) // until ctx ends: then it hands over, tells its clients and stops
//
// The nodes of a larger cluster are given the same Config.InitialCluster and a Config.Name each, or find each other by gossip: Config.Join.
// Clients (package client/go) talk to any of them.
//
// # Parts
//
// This package has the configuration, makes the parts of a node, connects them and starts their goroutines:
//
//	internal/storage/nodestore    who the node is, and its data directory
//	internal/cluster/bootstrap    the way into its cluster
//	internal/frontend/server       the client port: requests, events, forwarding to the leader
//	internal/replication/leader       what only the leader does: cluster time, KeepAlives, expiry of sessions
//	internal/replication/replica      the lock table, driven by the log, and its snapshots
//	internal/storage/checkpoint   the state on disk
//	internal/cluster      the care of the cluster: who belongs to it, and who votes
//	internal/cluster/peers        what the nodes tell and ask each other
//	internal/replication/budget       when there is no room for more
//	internal/frontend/admin        the HTTP port
//	internal/frontend/httpapi          locks over it
//	internal/security/access       who may do what
//	internal/observability/metrics      the instruments
//	raft                  the log, over raft/tcp and raft/wal
//	membership            gossip, and advice for the leader on who should vote
//
// # Concurrency
//
// All methods of a Server are safe for concurrent use. New only checks the configuration. Run listens, opens the data directory, starts every
// goroutine, and ends them all before it returns.
package lockd
