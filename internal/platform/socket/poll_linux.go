package socket

import (
	"syscall"
	"unsafe"
)

func poll(fd uintptr) (readable, closed bool) {
	// The events of poll have the same values as those of epoll.
	request := struct {
		fd               int32
		events, returned int16
	}{fd: int32(fd), events: syscall.EPOLLIN | syscall.EPOLLRDHUP}
	var noWait syscall.Timespec
	// A signal interrupts the call only if there is no event.
	_, _, _ = syscall.RawSyscall6(syscall.SYS_PPOLL,
		uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
	return request.returned != 0, request.returned&^syscall.EPOLLIN != 0
}
