package socket

import (
	"crypto/tls"
	"net"
	"time"
)

// Poll reports whether a read from c, or from the connection below its TLS layer, would not block.
// It also reports whether the peer has reset the connection or closed its sending side. Outside
// Linux, unread data hides a close.
//
// Poll does not block or consume data, and may run concurrently with a read. A connection that is
// not a socket can provide its own Poll method.
func Poll(c net.Conn) (readable, closed bool) {
	c = belowTLS(c)
	if p, ok := c.(interface {
		Poll() (readable, closed bool)
	}); ok {
		return p.Poll()
	}
	raw := rawConn(c)
	if raw == nil {
		return false, false
	}
	err := raw.Control(func(fd uintptr) { readable, closed = poll(fd) })
	return readable, closed || err != nil
}

// InputAge returns the time since data last arrived on c, even if this process was paused then. It
// returns 0 if that time is unknown, as it is outside Linux.
func InputAge(c net.Conn) (age time.Duration) {
	if raw := rawConn(belowTLS(c)); raw != nil {
		_ = raw.Control(func(fd uintptr) { age = inputAge(fd) })
	}
	return age
}

func belowTLS(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}
