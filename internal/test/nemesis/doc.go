// Package nemesis tests a real cluster under concurrent faults. Five node processes and several
// client processes run on separate hosts, and each node has its own disk. The test disrupts the
// network, kills and pauses processes, makes disks hang, fill up and lose power, and skews clocks.
// Clients and nodes record their operations, and internal/test/checker verifies them. The package
// exports nothing.
//
// # Scenarios
//
// [newPlan] derives a 45-second plan from a seed: the kind, start time and duration of each fault.
// While the plan runs, the clients (worker.go, jobs.go) acquire locks, run elections and increment
// counters. They switch to new lock names every few seconds, which keeps the history of each name
// short. After the last fault is healed, the cluster must recover within fixed timeouts: every node
// is ready, every client acquires one more lock, and every queue drains. Finally the checker
// verifies the clients' histories and the nodes' applied logs.
//
// A scenario fails on a violation, an inconclusive check, too little traffic, too many faults
// without effect, an unexpected process exit or a leaked resource.
//
// A seed reproduces the plan but not the exact run, because the timing of processes and packets
// varies.
//
// # Shards
//
// Each worker also runs members of one pool (shards.go), which leave, join, fail and change the
// count. The checker verifies that the functions of a shard never overlap while their holds are
// valid. After the last fault, the workers must report that every shard runs, and that the members'
// numbers of shards differ by at most one. TestNemesisShards is a short scenario for planted bugs.
//
// # Partitions
//
// TestHostPartition isolates a minority of the nodes in five different ways, with no other faults.
// Clients on both sides hold and wait for locks. The history must show that the minority commits
// nothing, that its clients give up their holds before the locks are granted again, that the
// majority continues without losing a session, and that all clients recover without intervention.
//
// # Control experiment
//
// TestNemesisControl pauses a client for longer than its session TTL. With a resource that ignores
// fencing tokens, updates must be lost, which proves that the test can detect them. With a resource
// that checks tokens, none may be lost.
package nemesis
