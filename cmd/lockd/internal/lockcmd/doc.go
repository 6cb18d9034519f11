// Package lockcmd implements the commands that wait for a lock: "lockd lock", "lockd elect" and
// "lockd lease acquire". Package supervise controls the processes that run under a lock.
package lockcmd
