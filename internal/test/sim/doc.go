// Package sim is a deterministic simulator of the whole lock service. It runs nodes and clients
// that are built from lockd's production code, injects faults, and checks the results against an
// oracle. Everything runs on one goroutine, driven by a queue of events in virtual time.
//
// # Production code and models
//
// The simulator runs the following production code:
//   - raft.Core and raft.Engine. Every third seed also uses wal.Log on a simulated disk.
//   - replica.Replica with an in-memory checkpoint store. As in production, the durable state lags
//     behind the applied state, a crash loses unflushed changes, and snapshots use the real
//     encoding.
//   - leader.Core, session.Keeper and locktable.Table.
//   - clientcore.Core, the client's session state machine.
//
// Code that depends on goroutines and sockets cannot be executed step by step, so this package
// models it. server.go models a node's event loops. client_port.go and keepalives.go model
// internal/frontend/server: session subscriptions, forwarding to the leader, keepalive batching,
// and holding back responses until their read index is applied.
//
// # Faults
//
// The simulation is a rafttest.Workload, so raft/rafttest injects the faults of nodes, disks, the
// Raft network and the membership. This package adds the following faults:
//   - Client processes pause, crash and exit, and their connections break.
//   - Each client's clock drifts within the 1% that the guarantees assume, and stops while its host
//     is suspended.
//   - Messages between the client ports of the nodes are dropped, duplicated and delayed.
//   - In some seeds all nodes are lost, and a new cluster incarnation is restored from an outdated
//     backup.
//   - In other seeds the only faults are long disk stalls, and no holder may lose a lock.
//
// # Checks
//
// After every event, rafttest checks the invariants of Raft and its storage.
//
// When the first node applies a log entry, and before any client can observe it, the oracle applies
// the entry to its own lock table and to internal/test/model. It then compares the result with the
// holds that the clients consider valid. This detects a grant that overlaps with an earlier hold,
// however briefly, and a lease or key that ends before its holder expects. Whenever any node
// applies an entry, its state hash must match the oracle's. Every response that a node sends must
// match the single committed outcome of its request.
//
// After the faults end, the system must recover. The cluster must have a leader, a stable
// configuration and identical state on all nodes. Every worker must acquire a lock, every call must
// complete, and no hold or waiter may remain. The sessions of killed clients must expire in time,
// and no other session may expire.
//
// # Usage
//
// [Run] simulates one seed. The seed determines the options and all events, so a run can be
// replayed exactly. The tests run many seeds and print the replay command on failure. A large batch
// of seeds also fails if an event in [ExpectedEvents] never occurred.
package sim
