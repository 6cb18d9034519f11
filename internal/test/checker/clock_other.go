//go:build !unix

package checker

import "time"

// Now returns the wall-clock time in nanoseconds. No test skews the clock on this system.
func Now() int64 { return time.Now().UnixNano() }
