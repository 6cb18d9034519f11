//go:build !linux

package tcp

import (
	"net"
	"time"
)

// tuneSocket configures a TCP connection for low latency, and limits the time to detect an
// unresponsive peer. Errors are ignored.
func tuneSocket(conn net.Conn, timeout time.Duration) {
	if c, ok := conn.(*net.TCPConn); ok {
		_ = c.SetNoDelay(true)
		_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: timeout / 2, Interval: timeout / 5, Count: 3})
	}
}
