//go:build !linux && !darwin && !freebsd

package checkpoint

import "errors"

// FreeSpace is not supported on this system and returns errors.ErrUnsupported.
func FreeSpace(string) (uint64, error) { return 0, errors.ErrUnsupported }
