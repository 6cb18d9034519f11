//go:build !linux && !darwin && !freebsd

package diskspace

import "errors"

func free(string) (uint64, error) { return 0, errors.ErrUnsupported }

func total(string) (uint64, error) { return 0, errors.ErrUnsupported }
