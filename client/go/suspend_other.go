//go:build !linux && !darwin

package client

import "time"

// platformSuspended returns a function that always reports zero. If Go's monotonic clock stops
// during a suspend on this platform, the client detects the suspend from the cluster time.
func platformSuspended() func() time.Duration { return func() time.Duration { return 0 } }
