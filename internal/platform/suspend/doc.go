// Package suspend measures the time for which the host has been suspended. Go's monotonic clock
// omits that time on Linux and macOS, although leases continue to expire elsewhere. A [Clock] adds
// that time to the monotonic clock.
package suspend
