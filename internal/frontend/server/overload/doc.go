// Package overload keeps the Raft log short when clients request more locks than the cluster can
// grant.
//
// The log is a FIFO queue. If acquisitions filled it, they would commit after their callers had
// given up, and renewals would commit after their leases had expired. A [Gate] therefore limits the
// acquisitions in progress, and adapts that limit to the latency that the leader's [Meter] reports.
// The other acquisitions wait at the gate, where they delay no release or renewal, and can be
// withdrawn without a log entry.
//
// Waiting acquisitions pass in round-robin order on two levels: among groups, and among the flows
// of each group. The server uses one group per identity and one flow per connection. Each flow is a
// FIFO queue, which its client keeps short; see package pacing.
package overload
