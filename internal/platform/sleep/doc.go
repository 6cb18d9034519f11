// Package sleep pauses a goroutine in a way that a context can interrupt, and wakes goroutines
// that wait for a signal.
package sleep
