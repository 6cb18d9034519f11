//go:build !linux

package client

import "time"

// platformSuspended returns a function that always reports zero, because no clock on this platform
// measures suspended time. The client detects a suspend from the cluster time instead.
func platformSuspended() func() time.Duration { return func() time.Duration { return 0 } }
