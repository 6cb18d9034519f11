// Package httpapi serves a node's JSON API under /v1. It is used by the web UI and by applications
// that have no lockd client library.
//
// The API translates requests to the client protocol. For each caller, it connects an in-process
// client to the local node with the caller's credential or certificate. The node therefore applies
// the same access rules, quotas and audit logging as it does on the client port.
//
// Locks are always held as leases, because an HTTP caller has no session to keep alive.
package httpapi
