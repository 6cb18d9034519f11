// Package history records the recent holds and wait times of each lock.
//
// A [Log] receives the events of every entry that a node applies. It is local to the node and not
// part of the replicated state. It starts empty when the node starts and evicts old data when it is
// full. [Log.Holds] reports the time from which its result is complete.
//
// # Memory limits
//
// Each lock keeps its last [MaxHolds] holds, so a busy lock displaces only its own history. When
// the holds of all locks exceed their memory limit, the least recently used lock is evicted. Wait
// times are aggregated, and are kept for the locks with the highest totals. Holds and waits
// together use at most 16 MiB, and a full Log processes events without allocating.
//
// [Log.Timeline] returns per-minute statistics for the last hour. The Log maintains them for all
// locks combined, and for each lock whose waits are aggregated. For any other lock, it computes
// them on demand from the recent holds.
//
// # Time
//
// Events carry cluster time, which pauses while the cluster has no leader. [Log.TimeOf] converts it
// to wall-clock time.
//
// # Concurrency
//
// A Log does not read a clock or start goroutines. It is not safe for concurrent use.
package history
