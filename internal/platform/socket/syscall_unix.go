//go:build unix && (!linux || race)

package socket

import "syscall"

const supported = true

// read and write use package syscall, because it reports to the race detector that a write happens
// before the read that receives its bytes.

func read(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
