package socket

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

func poll(fd uintptr) (readable, closed bool) {
	// The socket is usually open and empty, which a peek shows at a lower cost.
	var b byte
	_, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM,
		fd, uintptr(unsafe.Pointer(&b)), 1, unix.MSG_PEEK|unix.MSG_DONTWAIT, 0, 0)
	if errno == unix.EAGAIN {
		return false, false
	}
	request := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN | unix.POLLRDHUP}
	var noWait unix.Timespec
	// A signal interrupts the call only if there is no event.
	_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
	return request.Revents != 0, request.Revents&^unix.POLLIN != 0
}
