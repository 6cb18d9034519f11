// Package sleep pauses a goroutine in a way that a context can interrupt.
package sleep
