//go:build unix && (!linux || race)

package socket

import "syscall"

const supported = true

// The race detector learns only from these calls that a write comes before the read of its bytes.

func read(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
