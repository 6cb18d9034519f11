package socket

import "net"

// Poll reports whether a read from c, or from the connection that it wraps, would not block.
// It also reports whether the peer has reset the connection or closed its sending side. Outside
// Linux, unread data hides a close.
//
// Poll does not block or consume data, and may run concurrently with a read. A connection that is
// not a socket can provide its own Poll method.
func Poll(c net.Conn) (readable, closed bool) {
	c = Unwrap(c)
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

// Unwrap returns the connection below TLS and other wrappers.
func Unwrap(c net.Conn) net.Conn {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return Unwrap(wrapper.NetConn())
	}
	return c
}
