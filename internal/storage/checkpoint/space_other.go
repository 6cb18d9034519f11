//go:build !linux && !darwin && !freebsd

package checkpoint

import "errors"

// FreeSpace returns how many bytes an ordinary user can still write to the file system of dir. Where the system does not
// tell, the error is errors.ErrUnsupported.
func FreeSpace(string) (uint64, error) { return 0, errors.ErrUnsupported }
