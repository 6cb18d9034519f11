//go:build unix

package checker

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Now returns the CLOCK_MONOTONIC time in nanoseconds. It bypasses the Go runtime's clock, which a
// test may have skewed.
func Now() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(fmt.Sprintf("checker: read CLOCK_MONOTONIC: %v", err)) // always available on Linux
	}
	return t.Nano()
}
