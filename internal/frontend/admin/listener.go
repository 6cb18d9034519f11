package admin

import (
	"net"
	"sync"
)

// limitListener limits the number of open connections. It closes excess connections immediately, so
// that a flood on the HTTP port cannot exhaust the file descriptors that other ports need.
type limitListener struct {
	net.Listener
	sem chan struct{}
}

// NewLimitListener returns a listener that closes new connections while limit connections are open.
func NewLimitListener(l net.Listener, limit int) net.Listener {
	return &limitListener{Listener: l, sem: make(chan struct{}, limit)}
}

// Accept returns the next connection that is within the limit.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		select {
		case l.sem <- struct{}{}:
			return &limitConn{Conn: conn, release: sync.OnceFunc(func() { <-l.sem })}, nil
		default:
			_ = conn.Close()
		}
	}
}

// limitConn is a connection that releases its slot in a limitListener when it is closed.
type limitConn struct {
	net.Conn
	release func()
}

// NetConn returns the wrapped connection.
func (c *limitConn) NetConn() net.Conn { return c.Conn }

// Close closes the connection and releases its slot.
func (c *limitConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
