package server

import (
	"context"
	"net"
)

// inProcessConn is a connection from within the process. The code that opened it has already
// verified the certificate names.
type inProcessConn struct {
	net.Conn
	remoteAddr net.Addr
	certNames  []string
}

// RemoteAddr returns the address of the client on whose behalf the connection was opened.
func (c *inProcessConn) RemoteAddr() net.Addr { return c.remoteAddr }

// DialInProcess connects to the server without using the network or TLS. It acts on behalf of a
// client of another port, which has the given address and verified certificate names. It blocks
// until the server accepts the connection or ctx is done.
func (s *Server) DialInProcess(ctx context.Context, remoteAddr net.Addr, certNames []string) (net.Conn, error) {
	clientSide, serverSide := net.Pipe()
	select {
	case s.inProcess <- &inProcessConn{serverSide, remoteAddr, certNames}:
		return clientSide, nil
	case <-ctx.Done():
		_ = clientSide.Close()
		_ = serverSide.Close()
		return nil, context.Cause(ctx)
	}
}

// acceptInProcess serves the connections from DialInProcess until ctx is done.
func (s *Server) acceptInProcess(ctx context.Context) {
	for {
		select {
		case c := <-s.inProcess:
			s.startConn(ctx, c)
		case <-ctx.Done():
			return
		}
	}
}
