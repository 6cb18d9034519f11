//go:build linux || darwin

package checkpoint

import (
	"fmt"
	"syscall"
)

// FreeSpace returns the number of bytes available to unprivileged users on the file system that
// contains dir. On systems that do not report it, FreeSpace returns errors.ErrUnsupported.
func FreeSpace(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("get free space of %s: %w", dir, err)
	}
	return s.Bavail * uint64(s.Bsize), nil
}
