//go:build !linux

package client

import "time"

// platformSuspended reports no sleep, because no clock here measures it. A sleep is noticed by the cluster's time.
func platformSuspended() func() time.Duration { return func() time.Duration { return 0 } }
