//go:build linux || darwin || freebsd

package checkpoint

import (
	"fmt"
	"syscall"
)

func volumeSize(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("get volume size of %s: %w", dir, err)
	}
	return s.Blocks * uint64(s.Bsize), nil
}
