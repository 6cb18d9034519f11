package supervise

import (
	"errors"

	"golang.org/x/sys/unix"
)

// NotifyExit returns a channel that is closed when the process exits.
func NotifyExit(pid int) (<-chan struct{}, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) { // old kernel or sandbox
		return pollExit(pid)
	}
	if err != nil {
		return nil, err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		defer func() { _ = unix.Close(fd) }()
		for {
			const noTimeout = -1
			if _, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}},
				noTimeout); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	}()
	return exited, nil
}
