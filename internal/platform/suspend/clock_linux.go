package suspend

import "golang.org/x/sys/unix"

// These are the clocks that a meter compares. Go's monotonic clock is awakeClock.
const (
	bootClock  = unix.CLOCK_BOOTTIME
	awakeClock = unix.CLOCK_MONOTONIC
)
