package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// IdleTimes returns the times since the kernel last received and sent data on c, or on the
// connection that it wraps. Both start at the TCP handshake. They are 0 if they are unknown.
func IdleTimes(c net.Conn) (sinceReceive, sinceSend time.Duration) {
	raw := rawConn(Unwrap(c))
	if raw == nil {
		return 0, 0
	}
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			sinceReceive = time.Duration(info.Last_data_recv) * time.Millisecond
			sinceSend = time.Duration(info.Last_data_sent) * time.Millisecond
		}
	})
	return sinceReceive, sinceSend
}
