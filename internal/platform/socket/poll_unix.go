//go:build unix && !linux

package socket

import (
	"errors"
	"syscall"
)

func poll(fd uintptr) (readable, closed bool) {
	var b [1]byte
	n, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK)
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
		return false, false
	}
	return true, n <= 0
}
