//go:build !linux

package host

import "math"

func rlimitMemory() uint64 { return math.MaxInt64 }

// CheckMemoryLimits returns nil, because resource limits are not read on this system.
func CheckMemoryLimits() error { return nil }
