package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// accept serves incoming connections until the listener is closed. Other errors, such as running
// out of file descriptors, are treated as temporary.
func (s *Server) accept(ctx context.Context) error {
	backoff := minBackoff
	for {
		c, err := s.opts.Listener.Accept()
		switch {
		case err == nil:
			backoff = minBackoff
			s.startConn(ctx, c)
		case ctx.Err() != nil:
			return nil //nolint:nilerr // canceling ctx closes the listener
		case s.draining.Load():
			<-ctx.Done()
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			s.opts.Logger.Warn("failed to accept connection", "error", err)
			if !sleep.For(ctx, backoff) {
				return nil
			}
			backoff = min(2*backoff, time.Second)
		}
	}
}

// startConn waits until the connection is admitted, and then serves it in a new goroutine. While it
// waits, newer connections stay in the listener's backlog.
func (s *Server) startConn(ctx context.Context, c net.Conn) {
	if _, inProcess := c.(*inProcessConn); s.opts.TLS != nil && !inProcess {
		c = tls.Server(&peekConn{Conn: c}, s.opts.TLS)
	}
	stream := conn.NewStream(c, s.workers, &s.clientLimits, s.buffers)
	if !s.waitForAdmission(ctx, stream) {
		stream.Close()
		return
	}
	s.mu.Lock()
	s.streams[stream] = struct{}{}
	s.mu.Unlock()
	if s.draining.Load() {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	s.reportConnections()
	s.wg.Go(func() { s.serveConn(ctx, stream) })
}

// waitForAdmission blocks until the connection is admitted. It returns false if ctx is done first.
func (s *Server) waitForAdmission(ctx context.Context, stream *conn.Stream) bool {
	for {
		evicted, wait := s.admission.AdmitPending(stream, time.Now())
		if evicted != nil {
			evicted.Abort(conn.NewCloseError(wire.TooSlow,
				"no Hello within "+admission.HelloGrace.String()+", and newer connections are waiting"))
		}
		if wait <= 0 {
			return true
		}
		timer := time.NewTimer(wait)
		select {
		case <-s.connClosed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return false
		}
	}
}

// serveConn runs a connection from its handshake until it is closed.
func (s *Server) serveConn(ctx context.Context, stream *conn.Stream) {
	err := s.handleConn(ctx, stream)
	var closeErr *conn.CloseError
	switch {
	case errors.As(err, &closeErr):
	case errors.Is(err, wire.ErrFraming):
		closeErr = conn.NewCloseError(wire.OutOfSync, err.Error())
	}
	switch {
	case closeErr != nil:
		stream.Shutdown(closeErr)
	case !errors.Is(err, conn.ErrClosing):
		stream.Close()
	}
	closeErr = stream.CloseReason()
	if closeErr != nil {
		err = closeErr
		s.reportGoodbye(closeErr.Code)
	}
	s.opts.Logger.Debug("connection closed", "peer", stream.NetConn().RemoteAddr().String(), "reason", err)
	stream.Linger()
	s.removeStream(stream)
	s.reportConnections()
	s.notifyDrain()
}

func (s *Server) removeStream(stream *conn.Stream) {
	s.admission.Remove(stream)
	signal(s.connClosed)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, stream)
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
func (s *Server) startTLS(ctx context.Context, stream *conn.Stream) error {
	switch c := stream.NetConn().(type) {
	case *tlsmux.Conn:
		tlsConn, err := c.Detect()
		if tlsConn != nil {
			err = s.handshakeTLS(ctx, stream, tlsConn)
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
			return s.handshakeTLS(ctx, stream, c)
		}
	}
	return nil
}

// handshakeTLS runs a TLS handshake whose first byte has arrived. The number of concurrent
// handshakes is limited to what the node can complete in about one second. Additional handshakes
// wait in arrival order. Without the limit, a burst of clients would compete for the CPU until all
// of them timed out.
func (s *Server) handshakeTLS(ctx context.Context, stream *conn.Stream, tlsConn *tls.Conn) error {
	select {
	case s.handshakes <- struct{}{}:
		release := sync.OnceFunc(func() { <-s.handshakes })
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
	_ = stream.NetConn().SetDeadline(time.Now().Add(s.opts.Limits.HelloTimeout))
	return tlsConn.HandshakeContext(ctx)
}
