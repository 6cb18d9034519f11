// Package holdorder defines which holds in a history are the newest. Nodes and clients must agree
// on that order, because both truncate lists and select the last run of a lock.
//
// Holds are ordered by their end. The recorded times come from a node's wall clock, which may have
// been wrong. Fencing tokens follow the log, even across a restore, so they decide in two cases:
//
//   - Two holds have the same lock and one is exclusive, so they cannot have overlapped.
//   - A hold appears to have started after the end of a hold with a higher token.
//
// The times decide only between holds that may have overlapped.
package holdorder
