//go:build !linux && !darwin && !freebsd

package checkpoint

import "errors"

func volumeSize(string) (uint64, error) { return 0, errors.ErrUnsupported }
