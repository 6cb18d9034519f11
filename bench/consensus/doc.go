// Command consensus benchmarks lockd's Raft library against other Go consensus libraries.
//
// Each measurement runs in a separate child process, so that CPU and memory usage can be attributed
// to a single system. The process runs three nodes over loopback TCP with fsync enabled. Proposers
// submit commands to the leader in a closed loop.
//
// A round measures every system once per proposer count. The order of the systems rotates between
// rounds, and ratios compare results from the same round. After each measurement, the command
// verifies that all three state machines applied the same commands in the same order, exactly once.
//
//	go run ./consensus -rounds 5 -seconds 3 -json result.json
//
// Each adapter uses all the batching that the library's public API supports.
package main
