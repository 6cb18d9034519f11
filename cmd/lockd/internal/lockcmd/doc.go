// Package lockcmd implements the commands that hold a lock: "lockd lock", "lockd elect", "lockd
// shards" and "lockd lease". Package supervise controls the processes that run under a lock.
package lockcmd
