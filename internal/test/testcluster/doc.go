// Package testcluster runs lockd clusters for tests. Nodes run either in the test process ([Start],
// [StartBubble]) or as child processes ([StartProcesses]). They use their own addresses and
// temporary directories, and are stopped when the test ends.
package testcluster
