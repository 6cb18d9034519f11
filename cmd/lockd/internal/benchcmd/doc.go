// Package benchcmd implements "lockd bench", which measures the throughput and latency of a
// cluster.
package benchcmd
