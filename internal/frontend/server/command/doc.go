// Package command carries a state-changing request from its arrival to its response.
//
// The [Pipeline] takes a client's [Command] through these stages:
//
//  1. [Pipeline.Admit] encodes the command and checks it against the node's limits.
//  2. [Pipeline.Push] queues it. An acquisition first passes the overload gate, and every command
//     then passes the fair queue.
//  3. The [Router] forwards the command, or calls [Command.Propose] if this node is the leader.
//  4. [Command.Finish] releases its resources, and passes the result to its [Origin].
//
// The commands of other nodes enter at [Pipeline.SubmitForwarded], which proposes them at once. No
// stage blocks.
package command
