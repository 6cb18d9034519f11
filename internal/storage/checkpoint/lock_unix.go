//go:build unix && !solaris && !aix

package checkpoint

import (
	"errors"
	"os"
	"syscall"
)

// lockDir excludes other processes. It locks the directory itself rather than a lock file, so a
// crash cannot leave a stale lock behind.
func lockDir(dir *os.File) error {
	err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrInUse
	}
	return err
}

// unlockDir unlocks and closes dir. The explicit unlock is necessary because a forked child shares
// the descriptor, and therefore the lock, until it calls exec.
func unlockDir(dir *os.File) error {
	return errors.Join(syscall.Flock(int(dir.Fd()), syscall.LOCK_UN), dir.Close())
}

// haveDirLock reports whether lockDir works on this system, which makes Badger's lock unnecessary.
const haveDirLock = true
