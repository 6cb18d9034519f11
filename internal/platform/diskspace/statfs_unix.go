//go:build linux || darwin || freebsd

package diskspace

import (
	"fmt"
	"syscall"
)

func free(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("get free space of %s: %w", dir, err)
	}
	return toBytes(s.Bavail, &s), nil
}

func total(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("get volume size of %s: %w", dir, err)
	}
	return toBytes(s.Blocks, &s), nil
}

// toBytes converts a number of blocks to bytes. On FreeBSD, the number of available blocks is
// signed, and it is negative if root has used reserved blocks.
func toBytes[T int64 | uint64](blocks T, s *syscall.Statfs_t) uint64 {
	return uint64(max(blocks, 0)) * uint64(s.Bsize)
}
