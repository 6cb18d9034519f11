// Package history remembers what happened to each lock lately: who held it, from when to when, and how long others waited for it.
//
// A [Log] is fed with the events of every entry that a node applies. It is each node's own knowledge and no part of the replicated state: it
// begins when the node starts, and what it has no room for is forgotten, with [Log.Holds] telling since when it is complete.
//
// # Room
//
// A lock keeps its last [HoldsMost] holds, so one that is busy displaces only its own. When all holds take more than their share of memory,
// those of the lock that was longest unused go. Waits are summed up over time, and kept for the locks that cost most. Both together take 16 MiB
// at most, and no event allocates memory once they are full.
//
// [Log.Timeline] tells the last hour in minutes. All locks together have one set of minutes, and so has each of those whose waits are summed up. Those
// of any other lock are added up from its last holds when somebody asks.
//
// # Time
//
// Events tell cluster time, which stands still while the cluster has no leader. People ask for the time of day: [Log.TimeOf].
//
// # Concurrency
//
// A Log reads no clock and starts no goroutine. It is not safe for concurrent use.
package history
