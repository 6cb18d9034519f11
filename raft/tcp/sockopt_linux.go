package tcp

import (
	"net"
	"syscall"
	"time"
)

// These options are from linux/tcp.h. Package syscall defines them only on some architectures.
const (
	tcpUserTimeout  = 18
	tcpNotSentLowat = 25

	// maxUnsentBytes limits the unsent data in the kernel, where urgent messages cannot overtake
	// it.
	maxUnsentBytes = 256 << 10
)

// tuneSocket configures a TCP connection for low latency alongside bulk traffic, and limits the
// time to detect an unresponsive peer. Errors are ignored.
func tuneSocket(conn net.Conn, timeout time.Duration) {
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	_ = c.SetNoDelay(true)
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: timeout / 2, Interval: timeout / 5, Count: 3})
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(timeout.Milliseconds()))
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowat, maxUnsentBytes)
	})
}
