// Package inspectcmd implements the commands that read locks, jobs and sessions: "lockd ls",
// "show", "why", "watch", "jobs", "history", "top", "leader", "check-token" and "session".
package inspectcmd
