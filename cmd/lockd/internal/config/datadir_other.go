//go:build !windows

package config

// CheckDataDirSupport returns an error if a node cannot store data on this platform.
func CheckDataDirSupport() error { return nil }
