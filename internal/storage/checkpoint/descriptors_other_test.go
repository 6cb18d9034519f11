//go:build !unix

package checkpoint_test

import (
	"errors"

	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// runWithoutDescriptors fails, because only Unix can limit the open files of a process.
func runWithoutDescriptors(*checkpoint.Disk) error { return errors.ErrUnsupported }
