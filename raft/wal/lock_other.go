//go:build !unix || solaris || aix

package wal

import "os"

// lockDir does nothing on systems without flock. The operator must ensure that only one process
// uses the directory.
func lockDir(*os.File) error { return nil }

func unlockDir(dir *os.File) error { return dir.Close() }
