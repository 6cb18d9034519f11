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
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// accept serves connections until the listener is closed. That there are too few descriptors passes.
func (s *Server) accept(ctx context.Context) error {
	pause := linkPauseMin
	for {
		c, err := s.o.Listener.Accept()
		switch {
		case err == nil:
			pause = linkPauseMin
			s.take(ctx, c)
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the listener was closed for that
		case s.draining.Load():
			<-ctx.Done()
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			s.o.Logger.Warn("a connection could not be accepted", "error", err)
			if !rest(ctx, pause) {
				return nil
			}
			pause = min(2*pause, time.Second)
		}
	}
}

// rest waits, and reports false if ctx has ended.
func rest(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// take serves a connection once there is a place for it. Those behind it wait in the listener, in their order.
func (s *Server) take(ctx context.Context, c net.Conn) {
	if _, within := c.(*inside); s.o.TLS != nil && !within {
		c = tls.Server(&hasBegun{Conn: c}, s.o.TLS)
	}
	stream := conn.NewStream(c, s.workers, &s.clientLimits, s.buffers)
	if !s.enter(ctx, stream) {
		stream.Close()
		return
	}
	s.mu.Lock()
	s.streams[stream] = struct{}{}
	s.mu.Unlock()
	if s.draining.Load() {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	s.count()
	s.wg.Go(func() { s.serve(ctx, stream) })
}

// enter waits until there is a place for a connection. It reports false if ctx has ended.
func (s *Server) enter(ctx context.Context, stream *conn.Stream) bool {
	for {
		replaced, wait := s.admission.Enter(stream, time.Now())
		if replaced != nil {
			replaced.Abort(conn.NewCloseError(wire.TooSlow, "no Hello within "+admission.HelloGrace.String()+", while others waited to say theirs"))
		}
		if wait <= 0 {
			return true
		}
		timer := time.NewTimer(wait)
		select {
		case <-s.freed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return false
		}
	}
}

// serve greets a connection, serves it and sees it out.
func (s *Server) serve(ctx context.Context, stream *conn.Stream) {
	err := s.welcome(ctx, stream)
	var p *conn.CloseError
	switch {
	case errors.As(err, &p):
	case errors.Is(err, wire.ErrOutOfStep):
		p = conn.NewCloseError(wire.OutOfStep, err.Error())
	}
	switch {
	case p != nil:
		stream.Shutdown(p)
	case !errors.Is(err, conn.ErrClosing):
		stream.Close()
	}
	if p = stream.CloseReason(); p != nil {
		err = p
		s.goodbye(p.Code)
	}
	s.o.Logger.Debug("a connection is over", "peer", stream.NetConn().RemoteAddr().String(), "reason", err)
	stream.Linger()
	s.forget(stream)
	s.count()
	s.calm()
}

func (s *Server) forget(stream *conn.Stream) {
	s.admission.Leave(stream)
	signal(s.freed)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, stream)
}

// limitSendBuffer keeps the kernel from buffering megabytes for a client that does not read.
func limitSendBuffer(c net.Conn) {
	const sendBufferBytes = 256 << 10
	c = conn.Unwrap(c)
	if wrapper, ok := c.(*hasBegun); ok {
		c = wrapper.Conn
	}
	if socket, ok := c.(interface{ SetWriteBuffer(bytes int) error }); ok {
		_ = socket.SetWriteBuffer(sendBufferBytes) // on error, the default size applies
	}
}

// hasBegun is a connection beneath TLS. It knows whether its peer has begun to speak.
type hasBegun struct {
	net.Conn
	first []byte
}

// await blocks until the first byte is there, or the deadline of the connection.
func (c *hasBegun) await() error {
	b := make([]byte, 1)
	n, err := c.Conn.Read(b)
	c.first = b[:n]
	return err
}

// Read implements [io.Reader].
func (c *hasBegun) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

// secure performs the TLS handshake, if the connection uses TLS.
func (s *Server) secure(ctx context.Context, stream *conn.Stream) error {
	switch c := stream.NetConn().(type) {
	case *tlsmux.Conn:
		secured, err := c.Detect()
		if secured != nil {
			err = s.handshake(ctx, stream, secured)
		}
		if err == nil {
			c.Track()
		}
		return err
	case *tls.Conn:
		if raw, ok := c.NetConn().(*hasBegun); ok {
			if err := raw.await(); err != nil {
				return err
			}
			return s.handshake(ctx, stream, c)
		}
	}
	return nil
}

// handshake runs a TLS handshake whose first byte has arrived. The number of concurrent handshakes
// is limited to about one second of work, and the others wait in arrival order. Without the limit,
// all clients of a burst would time out.
func (s *Server) handshake(ctx context.Context, stream *conn.Stream, secured *tls.Conn) error {
	select {
	case s.handshakes <- struct{}{}:
		leave := sync.OnceFunc(func() { <-s.handshakes })
		defer leave()
		defer time.AfterFunc(admission.HelloGrace, leave).Stop() // a peer that is slow keeps nobody else waiting
	case <-stream.Done():
		return conn.ErrClosing
	}
	_ = stream.NetConn().SetDeadline(time.Now().Add(s.o.Limits.HelloTimeout)) // of a closed connection: reading tells
	return secured.HandshakeContext(ctx)
}
