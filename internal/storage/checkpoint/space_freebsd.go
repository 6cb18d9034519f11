package checkpoint

import (
	"fmt"
	"syscall"
)

// FreeSpace returns the number of bytes available to unprivileged users on the file system that
// contains dir.
func FreeSpace(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("get free space of %s: %w", dir, err)
	}
	// Bavail is negative if root has used reserved blocks.
	return uint64(max(s.Bavail, 0)) * s.Bsize, nil
}
