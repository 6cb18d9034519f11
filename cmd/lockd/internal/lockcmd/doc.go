// Package lockcmd implements the commands that hold a lock: "lockd lock", "lockd elect" and "lockd
// lease". Package supervise controls the processes that run under a lock.
package lockcmd
