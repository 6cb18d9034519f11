package socket

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func poll(fd uintptr) (readable, closed bool) {
	request := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN | unix.POLLRDHUP}
	var noWait unix.Timespec
	// A signal interrupts the call only if there is no event.
	_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
	return request.Revents != 0, request.Revents&^unix.POLLIN != 0
}

func inputAge(fd uintptr) time.Duration {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return time.Duration(info.Last_data_recv) * time.Millisecond
}
