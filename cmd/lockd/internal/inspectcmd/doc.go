// Package inspectcmd implements the commands that read locks, jobs, sessions and pools: "lockd ls",
// "show", "why", "watch", "jobs", "history", "top", "leader", "check-token", "session" and "pool".
package inspectcmd
