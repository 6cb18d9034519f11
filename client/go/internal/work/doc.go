// Package work counts the functions that are running under a lock, so that closing a client or an
// elector can wait for them before it releases the lock.
package work
