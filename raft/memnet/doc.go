// Package memnet provides an in-memory [raft.Transport] for tests. Its links can be cut, and can
// drop, duplicate and delay messages.
//
// A healthy link delivers all messages in order, urgent ones first, as long as the receiver keeps
// up. Delays use timers, so the package works in a testing/synctest bubble. All methods are safe
// for concurrent use, and callbacks never run with a mutex held.
package memnet
