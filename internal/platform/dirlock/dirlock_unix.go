//go:build unix && !solaris && !aix

package dirlock

import (
	"errors"
	"os"
	"syscall"
)

// Supported reports whether [Lock] excludes other processes on this system.
const Supported = true

// Lock locks the open directory dir without blocking. It returns errInUse if the directory is
// already locked, whether by this process or by another.
func Lock(dir *os.File, errInUse error) error {
	err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return errInUse
	}
	return err
}

// Close unlocks and closes dir. The explicit unlock is necessary because a forked child shares the
// descriptor, and therefore the lock, until it calls exec.
func Close(dir *os.File) error {
	return errors.Join(syscall.Flock(int(dir.Fd()), syscall.LOCK_UN), dir.Close())
}
