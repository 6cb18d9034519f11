//go:build !unix || solaris || aix

package dirlock

import "os"

// Supported reports whether [Lock] excludes other processes on this system.
const Supported = false

// Lock does nothing on systems without flock.
func Lock(*os.File, error) error { return nil }

// Close closes dir.
func Close(dir *os.File) error { return dir.Close() }
