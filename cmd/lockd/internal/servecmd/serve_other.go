//go:build !linux

package servecmd

// setTimerSlack does nothing, because timer slack is specific to Linux.
func setTimerSlack() error { return nil }
