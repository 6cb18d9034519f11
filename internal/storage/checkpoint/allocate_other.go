//go:build !linux

package checkpoint

// allocateLog does nothing on this system. See the Linux version.
func allocateLog(string) error { return nil }
