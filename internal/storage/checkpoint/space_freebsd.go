package checkpoint

import (
	"fmt"
	"syscall"
)

// FreeSpace returns how many bytes an ordinary user can still write to the file system of dir.
func FreeSpace(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return uint64(max(s.Bavail, 0)) * s.Bsize, nil // negative once root writes into its reserve
}
