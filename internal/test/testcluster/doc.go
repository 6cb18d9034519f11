// Package testcluster runs lockd clusters for tests. Nodes run either in the test process ([Start],
// [StartBubble]) or as child processes ([StartProcesses]). They use their own addresses and
// temporary directories, and are stopped when the test ends.
//
// LOCKD_LOG=1 prints the logs of the nodes that run in the test process.
package testcluster
