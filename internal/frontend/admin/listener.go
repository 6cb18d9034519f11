package admin

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
)

// A busy server can accept connections faster than it reads their requests. A new connection
// therefore waits briefly for a slot.
const (
	maxSlotAttempts = 20
	slotRetryDelay  = 5 * time.Millisecond
)

// The bounds of [ConnectionLimit].
const (
	minConnections = 256
	MaxConnections = 1024
)

// ConnectionLimit returns the connection limit of a node's HTTP port. maxFiles is the open file
// limit, or 0 if the system has none.
func ConnectionLimit(maxFiles uint64) int {
	if maxFiles == 0 {
		return MaxConnections
	}
	return int(min(max(maxFiles/8, minConnections), MaxConnections))
}

// limitListener limits the number of open connections. It closes excess connections, so that a
// flood on the HTTP port cannot exhaust the file descriptors that other ports need.
type limitListener struct {
	net.Listener
	sem       chan struct{}
	closeIdle func() // frees a slot if possible; if it is nil, a new connection never waits
}

// NewLimitListener returns a listener that closes new connections while limit connections are open.
func NewLimitListener(l net.Listener, limit int) net.Listener {
	return newLimitListener(l, limit, nil)
}

func newLimitListener(l net.Listener, limit int, closeIdle func()) net.Listener {
	return &limitListener{Listener: l, sem: make(chan struct{}, limit), closeIdle: closeIdle}
}

// Accept returns the next connection that is within the limit.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.takeSlot() {
			return &limitConn{Conn: conn, release: sync.OnceFunc(func() { <-l.sem })}, nil
		}
		_ = conn.Close()
	}
}

// takeSlot reports whether there is room for another connection, and occupies it.
func (l *limitListener) takeSlot() bool {
	for attempt := 0; l.closeIdle != nil && l.isFull() && attempt < maxSlotAttempts; attempt++ {
		l.closeIdle()
		if l.isFull() {
			time.Sleep(slotRetryDelay)
		}
	}
	select {
	case l.sem <- struct{}{}:
		return true
	default:
		return false
	}
}

func (l *limitListener) isFull() bool { return len(l.sem) == cap(l.sem) }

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

type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// HasLeft reports whether the sender of a request to [Serve] has closed its connection. The context
// of the request is canceled in the background, which can be too late on a busy node.
func HasLeft(r *http.Request) bool {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	_, closed := socket.Poll(conn)
	return closed
}
