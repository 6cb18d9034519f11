// Package quota enforces the request rate and the connection limit of each identity. The quotas on
// sessions, holds and waits are replicated state, and are enforced by the lock table.
//
// The request rate is limited by a leaky bucket that holds one second of requests. Every node
// counts a command when it applies the log entry, so the limit covers the whole cluster, except for
// the commands in flight on other nodes. Queries and connections count only on the node that serves
// them.
package quota
