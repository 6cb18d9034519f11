// Package subscription sends the events of sessions and leases to the connections that use them.
//
// A node has one [Hub], and each client connection has a [Subscriber].
//
// # Ordering
//
// A connection subscribes to a session's events before its command is submitted, so it receives
// every event that the command causes. Events are queued in log order as entries are applied, and a
// keepalive response is queued once its read index is applied. Both use the connection's urgent
// queue, which is written before the responses to requests.
//
// Grants of session holds use the urgent queue too, so that a revocation cannot overtake them. When
// a connection subscribes to a session, it first receives the session's pending breaks and recent
// revocations; see revocations.go.
//
// Installing a snapshot skips events. The server must therefore close all connections that have
// subscriptions, and their clients reconnect and retry.
//
// # Lock order
//
// The hub's mutex is acquired within a view of the lock table, and before a stream's mutex.
package subscription
