// Package fairqueue schedules the commands of clients fairly on their way to the Raft log.
//
// A [Queue] limits the total size of the items in flight. Items beyond the limit wait, and are
// dispatched in round-robin order on two levels: among groups, and among the flows of each group.
// The server uses one group per identity and one flow per connection. A client with a large backlog
// therefore delays other clients by the items in flight, not by its whole backlog.
package fairqueue
