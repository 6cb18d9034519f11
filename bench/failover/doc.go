// Command failover measures how quickly a lock service resumes granting locks after its leader
// fails.
//
// It compares lockd, lockd with --no-failure-hints, and etcd. Each system runs as three processes
// of its standard server binary, with data on disk and fsync enabled. Every node has its own
// network namespace, connected through an in-process switch (see internal/test/netlab). The clients
// run on a separate host and use the system's standard Go client.
//
// Each round opens new sessions to one system and puts them under load. Sessions connect to the
// leader if the client supports that preference. The round then injects one of three faults:
//
//   - kill: the leader receives SIGKILL and is restarted afterward.
//   - stop: the leader receives SIGSTOP, which leaves its sockets open, and is resumed afterward.
//   - cut: the leader's host is partitioned from all others, and the partition is healed afterward.
//
// After the fault, every session tries to acquire an unused lock every 20 ms, without waiting for
// earlier attempts, until one succeeds. In addition, a holder releases a lock that already has a
// waiter. The round measures the time from the fault to the first grant overall, to the first grant
// in each session, and to the waiter's grant. It ends when the failed node has recovered, all nodes
// have caught up, and all attempts have finished. The systems take turns for each fault, in
// rotating order.
//
// Every attempt must be granted and released within a timeout that the report prints. The report
// counts errors, timeouts, and evidence that a request took effect twice; see tracker.
//
// With -freeze, the command measures disk stalls instead. Every node has its own ext4 file system,
// and 100 sessions hold one lock each. Four more sessions request an unused lock every 10 ms. The
// command freezes all file systems once, and in a new cluster only the leader's.
//
//	go run ./failover -kills 50
//	go run ./failover -freeze 60s -systems lockd,etcd
//	go run ./failover -kills 2 -systems lockd -faults stop -log DIR
//
// The command must run as root. It removes its processes, namespaces and data on exit.
package main
