package tlsmux

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"
)

// tlsHandshakeRecord is the first byte of a TLS connection. An HTTP request starts with a letter,
// and a Hello of the client protocol starts with zero.
const tlsHandshakeRecord = 0x16

var errUndetected = errors.New("tlsmux: write before the peer has sent its first byte")

// Conn is an accepted connection that uses TLS or plaintext, depending on its first byte. The peer
// must send first: Write fails until Detect or Read has received that byte.
type Conn struct {
	*socket
	stream atomic.Pointer[stream] // nil until the first byte has arrived
}

// stream carries the application data of a Conn once its protocol is known. It is either the socket
// itself or a TLS connection on top of it.
type stream struct {
	io.ReadWriteCloser
	tls *tls.Conn // nil for plaintext
}

// socket is the network connection below a Conn.
type socket struct {
	net.Conn
	listener    *Listener
	peekedBytes []byte // read by Detect and not yet returned by Read
	isClosed    bool   // guarded by Clients.mu
}

// Read implements io.Reader.
func (s *socket) Read(b []byte) (int, error) {
	if len(s.peekedBytes) == 0 {
		return s.Conn.Read(b)
	}
	n := copy(b, s.peekedBytes)
	s.peekedBytes = s.peekedBytes[n:]
	return n, nil
}

// Close implements io.Closer.
func (s *socket) Close() error {
	s.listener.Clients.markClosed(s)
	return s.Conn.Close()
}

// NetConn returns the network connection, so that a server can poll it for a close.
func (s *socket) NetConn() net.Conn { return s.Conn }

// SetWriteBuffer sets the size of the send buffer, if the connection has one.
func (s *socket) SetWriteBuffer(bytes int) error {
	if c, ok := s.Conn.(interface{ SetWriteBuffer(int) error }); ok {
		return c.SetWriteBuffer(bytes)
	}
	return nil
}

// Detect blocks until the first byte arrives and returns the TLS connection, or nil for plaintext.
// It does not start the handshake. It must not be called concurrently with itself or Read.
func (c *Conn) Detect() (*tls.Conn, error) {
	if s := c.stream.Load(); s != nil {
		return s.tls, nil
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(c.socket, first); err != nil {
		return nil, err
	}
	c.peekedBytes = first
	s := &stream{ReadWriteCloser: c.socket}
	if l := c.listener; first[0] == tlsHandshakeRecord || !l.AcceptPlaintext {
		s.tls = tls.Server(c.socket, l.TLS)
		s.ReadWriteCloser = s.tls
	}
	c.stream.Store(s)
	return s.tls, nil
}

// Read implements io.Reader.
func (c *Conn) Read(b []byte) (int, error) {
	if _, err := c.Detect(); err != nil {
		return 0, err
	}
	return c.stream.Load().Read(b)
}

// Write implements io.Writer.
func (c *Conn) Write(b []byte) (int, error) {
	if s := c.stream.Load(); s != nil {
		return s.Write(b)
	}
	return 0, errUndetected
}

// Close implements io.Closer.
func (c *Conn) Close() error {
	if s := c.stream.Load(); s != nil {
		return s.Close()
	}
	return c.socket.Close()
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (c *Conn) CloseWrite() error {
	if conn := c.TLS(); conn != nil {
		return conn.CloseWrite()
	}
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return nil
}

// NetConn returns the connection below TLS. Closing it does not block.
func (c *Conn) NetConn() net.Conn { return c.socket }

// TLS returns the TLS connection, or nil if the peer uses plaintext or has sent nothing yet.
func (c *Conn) TLS() *tls.Conn {
	if s := c.stream.Load(); s != nil {
		return s.tls
	}
	return nil
}

// ConnectionState returns the state of the TLS connection. It is zero for plaintext.
func (c *Conn) ConnectionState() tls.ConnectionState {
	if conn := c.TLS(); conn != nil {
		return conn.ConnectionState()
	}
	return tls.ConnectionState{}
}

// localAddr passes a Conn to HTTP handlers, which receive the local address in their context but
// not the connection.
type localAddr struct {
	net.Addr
	conn *Conn
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return localAddr{c.socket.LocalAddr(), c} }
