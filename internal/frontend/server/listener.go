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
	"github.com/lockd/lockd/internal/frontend/server/link"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// minBackoff is the initial delay before retrying a failed Accept. It doubles with each
	// failure.
	minBackoff = 20 * time.Millisecond
	// maxHandshakes is the maximum number of concurrent TLS handshakes.
	maxHandshakes = 256
)

// listener owns the connections of the client port, from their acceptance until they are closed.
// After the handshake, it passes each to the handler of clients or of peers.
type listener struct {
	opts      *Options
	limits    conn.Limits // of a new connection
	workers   *conn.Workers
	requests  *request.Tracker
	admission *admission.Controller[*conn.Stream]
	buffers   *conn.Budget
	handler   *clientHandler
	peers     *link.Peers

	wg         sync.WaitGroup      // tracks the readers of the connections
	handshakes chan struct{}       // semaphore for concurrent TLS handshakes
	inProcess  chan *inProcessConn // connections from DialInProcess
	connClosed chan struct{}       // signals that a connection has closed; capacity 1

	mu      sync.Mutex // guards streams
	streams map[*conn.Stream]struct{}
}

func newListener(opts *Options, workers *conn.Workers, peers *link.Peers, h *clientHandler) *listener {
	return &listener{
		opts: opts, limits: opts.Limits.stream(), workers: workers, handler: h, peers: peers,
		requests: h.requests, admission: h.admission, buffers: h.buffers,
		handshakes: make(chan struct{}, maxHandshakes),
		inProcess:  make(chan *inProcessConn),
		connClosed: make(chan struct{}, 1),
		streams:    make(map[*conn.Stream]struct{}),
	}
}

// accept serves incoming connections until the listener is closed. Other errors, such as running
// out of file descriptors, are treated as temporary.
func (l *listener) accept(ctx context.Context) error {
	closeListener := func() { _ = l.opts.Listener.Close() } // may already be closed
	defer closeListener()
	defer context.AfterFunc(ctx, closeListener)()
	backoff := minBackoff
	for {
		c, err := l.opts.Listener.Accept()
		switch {
		case err == nil:
			backoff = minBackoff
			l.startConn(ctx, c)
		case ctx.Err() != nil:
			return nil // canceling ctx closes the listener
		case l.requests.IsDraining():
			<-ctx.Done()
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			l.opts.Logger.Warn("failed to accept connection", "error", err)
			if !sleep.For(ctx, backoff) {
				return nil
			}
			backoff = min(2*backoff, time.Second)
		}
	}
}

// inProcessConn is a connection from within the process. The code that opened it has already
// verified the certificate names.
type inProcessConn struct {
	net.Conn
	remoteAddr net.Addr
	certNames  []string
}

// RemoteAddr returns the address of the client on whose behalf the connection was opened.
func (c *inProcessConn) RemoteAddr() net.Addr { return c.remoteAddr }

// acceptInProcess serves the connections from DialInProcess until ctx is done.
func (l *listener) acceptInProcess(ctx context.Context) {
	for {
		select {
		case c := <-l.inProcess:
			l.startConn(ctx, c)
		case <-ctx.Done():
			return
		}
	}
}

// startConn waits until the connection is admitted, and then serves it in a new goroutine. While it
// waits, newer connections stay in the listener's backlog.
func (l *listener) startConn(ctx context.Context, c net.Conn) {
	if _, inProcess := c.(*inProcessConn); l.opts.TLS != nil && !inProcess {
		c = tls.Server(&peekConn{Conn: c}, l.opts.TLS)
	}
	stream := conn.NewStream(c, l.workers, &l.limits, l.buffers)
	if !l.waitForAdmission(ctx, stream) {
		stream.Close()
		return
	}
	l.mu.Lock()
	l.streams[stream] = struct{}{}
	l.mu.Unlock()
	if l.requests.IsDraining() {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	l.reportConnections()
	l.wg.Go(func() { l.serveConn(ctx, stream) })
}

// waitForAdmission blocks until the connection is admitted. It returns false if ctx is done first.
func (l *listener) waitForAdmission(ctx context.Context, stream *conn.Stream) bool {
	for {
		evicted, wait := l.admission.AdmitPending(stream, time.Now())
		if evicted != nil {
			evicted.Abort(conn.NewCloseError(wire.TooSlow,
				"no Hello within "+admission.HelloGrace.String()+", and newer connections are waiting"))
		}
		if wait <= 0 {
			return true
		}
		timer := time.NewTimer(wait)
		select {
		case <-l.connClosed:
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
func (l *listener) serveConn(ctx context.Context, stream *conn.Stream) {
	err := l.handleConn(ctx, stream)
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
		if l.opts.Events.Goodbye != nil {
			l.opts.Events.Goodbye(closeErr.Code)
		}
	}
	l.opts.Logger.Debug("connection closed", "peer", stream.NetConn().RemoteAddr().String(), "reason", err)
	stream.Linger()
	l.removeStream(stream)
	l.reportConnections()
	l.requests.NotifyDrain()
}

func (l *listener) removeStream(stream *conn.Stream) {
	l.admission.Remove(stream)
	sleep.Wake(l.connClosed)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.streams, stream)
}

// reportConnections reports the number of connections. It holds mu during the callback, so that the
// reports arrive in order.
func (l *listener) reportConnections() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opts.Events.Connections != nil {
		nodes := l.admission.NodeConnections()
		l.opts.Events.Connections(len(l.streams)-nodes, nodes)
	}
}

// drain implements [Server.Drain].
func (l *listener) drain(ctx context.Context) error {
	l.requests.StartDraining()
	_ = l.opts.Listener.Close() // accept now blocks until its context is done
	err := l.requests.WaitUntil(ctx, l.requests.IsIdle)
	l.mu.Lock()
	for stream := range l.streams {
		stream.Shutdown(conn.NewCloseError(wire.ShuttingDown, "the node is shutting down"))
	}
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return l.requests.WaitUntil(ctx, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.streams) == 0
	})
}

// closeStreams closes every connection.
func (l *listener) closeStreams() {
	l.requests.StartDraining()
	l.mu.Lock()
	defer l.mu.Unlock()
	for stream := range l.streams {
		stream.Close()
		// Close has no effect on a stream that has already written its Goodbye.
		_ = conn.Unwrap(stream.NetConn()).Close()
	}
}

// wait blocks until the goroutines of all connections have exited. Accepting must have ended.
func (l *listener) wait() {
	l.wg.Wait()
	l.handler.queries.Wait()
	l.peers.Wait()
}
