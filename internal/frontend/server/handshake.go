package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// handleConn performs the handshake, and serves the connection as a client or a node depending on
// its Hello. It returns the reason why the connection ended.
func (l *listener) handleConn(ctx context.Context, stream *conn.Stream) error {
	hello, err := l.readHello(ctx, stream)
	if err != nil {
		return err
	}
	switch hello.Role {
	case wire.RoleClient:
		readOnly, ok := l.admission.AdmitClient(stream, hello.Sessionless)
		if !ok {
			return conn.NewCloseError(wire.Overloaded, connLimitText)
		}
		return l.handler.serve(ctx, stream, hello, readOnly)
	case wire.RoleNode:
		if l.opts.CheckNode != nil {
			if err := l.opts.CheckNode(stream.NetConn()); err != nil {
				return conn.NewCloseError(wire.Forbidden, err.Error())
			}
		}
		return l.admitPeer(ctx, stream, hello)
	}
	return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("unsupported role %d", hello.Role))
}

// admitPeer admits and serves a connection from another node. The client limit does not apply.
func (l *listener) admitPeer(ctx context.Context, stream *conn.Stream, hello *wire.Hello) error {
	listed := slices.ContainsFunc(l.opts.List(), func(n wire.Node) bool { return n.ID == hello.Node })
	evicted, ok := l.admission.AdmitNode(stream, hello.Node, listed)
	if !ok {
		return conn.NewCloseError(wire.Overloaded, "too many connections from unknown nodes; retry in a second")
	}
	if evicted != nil {
		evicted.Shutdown(conn.NewCloseError(wire.OutOfSync, "replaced by a newer connection from the same node"))
	}
	p, err := l.peers.Add(stream, hello)
	if err != nil {
		return err
	}
	l.reportConnections()
	err = l.peers.Serve(ctx, p, l.handler.clients.welcome(hello))
	if bodyErr, ok := err.(*wire.BodyError); ok { //nolint:errorlint // wire.Reader does not wrap this error
		l.opts.Events.reportMalformed(bodyErr.Type)
		return conn.NewCloseError(wire.Malformed, err.Error())
	}
	return err
}

// readHello reads and validates the first message of a connection, which must be a Hello.
func (l *listener) readHello(ctx context.Context, stream *conn.Stream) (*wire.Hello, error) {
	_ = stream.NetConn().SetDeadline(time.Now().Add(l.opts.Limits.HelloTimeout))
	var m wire.Message
	err := l.startTLS(ctx, stream)
	if err == nil {
		m, err = stream.ReadHandshake()
	}
	var bodyErr *wire.BodyError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, conn.NewCloseError(wire.TooSlow, "no Hello within "+l.opts.Limits.HelloTimeout.String())
	case errors.As(err, &bodyErr):
		l.opts.Events.reportMalformed(bodyErr.Type)
		return nil, conn.NewCloseError(wire.Malformed, err.Error())
	case err != nil:
		return nil, err
	}
	hello, ok := m.(*wire.Hello)
	if !ok || hello.Magic != wire.Magic {
		return nil, conn.NewCloseError(wire.OutOfSync, "first message is not a lockd Hello")
	}
	if _, err := hello.Version(); err != nil {
		return nil, conn.NewCloseError(wire.VersionMismatch, err.Error())
	}
	if err := l.opts.CheckCluster(hello); err != nil {
		return nil, err
	}
	_ = stream.NetConn().SetDeadline(time.Time{})
	stream.SetMaxFrameSize(wire.MaxFrameSize)
	stream.EndHandshake()
	return hello, nil
}

// limitSendBuffer keeps the kernel from buffering megabytes for a client that does not read.
func limitSendBuffer(c net.Conn) {
	const sendBufferBytes = 256 << 10
	c = conn.Unwrap(c)
	if wrapper, ok := c.(*peekConn); ok {
		c = wrapper.Conn
	}
	if socket, ok := c.(interface{ SetWriteBuffer(bytes int) error }); ok {
		_ = socket.SetWriteBuffer(sendBufferBytes) // on error, the default size applies
	}
}

// peekConn is a connection that can wait for its first byte without consuming it.
type peekConn struct {
	net.Conn
	peeked []byte
}

// peek blocks until the first byte arrives or the read deadline expires.
func (c *peekConn) peek() error {
	b := make([]byte, 1)
	n, err := c.Conn.Read(b)
	c.peeked = b[:n]
	return err
}

// Read implements [io.Reader].
func (c *peekConn) Read(p []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}

// startTLS performs the TLS handshake, if the connection uses TLS.
func (l *listener) startTLS(ctx context.Context, stream *conn.Stream) error {
	switch c := stream.NetConn().(type) {
	case *tlsmux.Conn:
		tlsConn, err := c.Detect()
		if tlsConn != nil {
			err = l.handshakeTLS(ctx, stream, tlsConn)
		}
		if err == nil {
			c.Track()
		}
		return err
	case *tls.Conn:
		if raw, ok := c.NetConn().(*peekConn); ok {
			if err := raw.peek(); err != nil {
				return err
			}
			return l.handshakeTLS(ctx, stream, c)
		}
	}
	return nil
}

// handshakeTLS runs a TLS handshake whose first byte has arrived. The number of concurrent
// handshakes is limited to what the node can complete in about one second. Additional handshakes
// wait in arrival order. Without the limit, a burst of clients would compete for the CPU until all
// of them timed out.
func (l *listener) handshakeTLS(ctx context.Context, stream *conn.Stream, tlsConn *tls.Conn) error {
	select {
	case l.handshakes <- struct{}{}:
		release := sync.OnceFunc(func() { <-l.handshakes })
		defer release()
		// Release the semaphore early if the peer is slow, so that it cannot block other
		// handshakes.
		defer time.AfterFunc(admission.HelloGrace, release).Stop()
	case <-stream.Done():
		return conn.ErrClosing
	}
	// A write would wait for the handshake's mutex, which stops the fake time of a synctest bubble.
	if !stream.Cork() {
		return conn.ErrClosing // a Goodbye is being written, which completes the handshake
	}
	defer stream.Uncork()
	_ = stream.NetConn().SetDeadline(time.Now().Add(l.opts.Limits.HelloTimeout))
	return tlsConn.HandshakeContext(ctx)
}
