// Package host reports the resource limits, clock state and disk latency of the local machine. It
// is used by "lockd doctor" and to choose a node's default limits.
package host
