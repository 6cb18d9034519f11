package server

import (
	"context"
	"net"
)

// inside is a connection from within the process. Whoever opened it has checked who it is for.
type inside struct {
	net.Conn
	from  net.Addr
	names []string
}

// RemoteAddr returns the address of the one on whose behalf it was opened.
func (c *inside) RemoteAddr() net.Addr { return c.from }

// Connect connects to the client port from within the process, past the network and TLS, on behalf of somebody who came over another port: from an address,
// with a certificate of these names that was verified. It blocks until the port is served or ctx ends.
func (s *Server) Connect(ctx context.Context, from net.Addr, names []string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case s.inside <- &inside{far, from, names}:
		return near, nil
	case <-ctx.Done():
		_ = near.Close()
		_ = far.Close()
		return nil, context.Cause(ctx)
	}
}

// acceptInside serves those connections until ctx ends.
func (s *Server) acceptInside(ctx context.Context) {
	for {
		select {
		case c := <-s.inside:
			s.take(ctx, c)
		case <-ctx.Done():
			return
		}
	}
}
