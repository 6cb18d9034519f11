//go:build !unix || solaris || aix

package checkpoint

import "os"

// lockDir does nothing on systems without flock. Badger's own lock excludes other processes there.
func lockDir(*os.File) error { return nil }

func unlockDir(dir *os.File) error { return dir.Close() }

const haveDirLock = false
