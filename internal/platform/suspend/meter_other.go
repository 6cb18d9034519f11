//go:build !linux && !darwin

package suspend

import "time"

// NewMeter returns a function that always reports zero. If Go's monotonic clock stops during a
// suspend on this platform, a client detects the suspend from the cluster time.
func NewMeter() func() time.Duration { return func() time.Duration { return 0 } }
