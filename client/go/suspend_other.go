//go:build !linux

package client

import "time"

// platformSuspended returns a function that tells 0: there is no clock here that counts a sleep apart. A sleep is noticed by the cluster's time.
func platformSuspended() func() time.Duration { return func() time.Duration { return 0 } }
