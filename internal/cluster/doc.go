// Package cluster manages cluster membership, voter promotion and node health.
//
// Only the leader changes the cluster. It does so when:
//
//   - a new node requests admission (join.go),
//   - autopilot promotes, replaces or removes a member (autopilot.go),
//   - an operator sends an admin command (commands.go),
//   - a better connected or preferred voter can take over the leadership (placement.go, reach.go),
//   - a member announces a new address (addresses.go), or
//   - all members support a newer cluster version (versions.go).
//
// Other nodes forward admin commands and health requests to the leader.
//
// A [Tracker] publishes the node's role, the members and the cluster version. The background tasks
// in run.go wait on it, and use timers for measurements, retries and the state of other nodes.
package cluster
