//go:build unix && (!linux || race)

package socket

import "syscall"

const supported = true

// read and write use package syscall, whose annotations let the race detector order a write before
// the read of its bytes.

func read(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
