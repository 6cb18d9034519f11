// Package fairqueue schedules the commands of clients fairly on their way to the Raft log.
//
// The log is a FIFO queue, so a command waits for everything that was dispatched before it. A
// [Queue] keeps that amount small with two limits, which an item passes in this order:
//
//  1. All flows share a window of items in flight, which the first few outstanding items of each
//     flow bypass. While a light flow is active, the window holds only about as much work as the
//     cluster completes during one commit. It never holds fewer items than currently bypass it,
//     or than the light flows that wait could have bypassed it with.
//  2. The total size of all items in flight is limited.
//
// Items that exceed a limit wait, and continue in round-robin order on two levels: among groups,
// and among the flows of each group. The server uses one group per identity and one flow per
// connection. A client with a large backlog therefore delays other clients by the items in flight,
// not by its whole backlog.
package fairqueue
