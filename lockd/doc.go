// Package lockd implements a node of the lockd distributed lock service. The lockd command runs a
// node as a daemon, and other programs can embed one.
//
// By default, a node forms a single-node cluster:
//
//	server, err := lockd.New(lockd.Config{DataDir: "/var/lib/lockd"})
//	if err != nil {
//		return err
//	}
//	defer server.Close()
//	return server.Run(ctx) // shuts down gracefully when ctx is done
//
// To form a larger cluster, set a unique Config.Name on each node. Then either list all nodes in
// Config.InitialCluster, or set Config.Join so that the nodes discover each other via gossip.
// Clients, such as package client/go, can connect to any node.
//
// Package [nodetypes] documents the fields of the reports and results that this package declares as
// aliases.
//
// # Concurrency
//
// All methods of [Server] are safe for concurrent use. [New] only validates the configuration.
// [Server.Run] opens the ports and the data directory and starts all goroutines, and it stops them
// before it returns.
package lockd
