package admin

import (
	"container/list"
	"net"
	"net/http"
	"sync"

	"github.com/lockd/lockd/internal/platform/socket"
)

// idleConns tracks the connections of a server that are between two requests. It is safe for
// concurrent use.
type idleConns struct {
	mu       sync.Mutex // guards the fields below
	order    list.List  // longest idle first
	elements map[net.Conn]*list.Element
}

func newIdleConns() *idleConns { return &idleConns{elements: make(map[net.Conn]*list.Element)} }

// setState implements [http.Server.ConnState].
func (c *idleConns) setState(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.elements[conn]; e != nil {
		c.order.Remove(e)
		delete(c.elements, conn)
	}
	if state == http.StateIdle {
		c.elements[conn] = c.order.PushBack(conn)
	}
}

// closeOldest closes the connection that has been idle longest, if there is one.
func (c *idleConns) closeOldest() {
	var conn net.Conn
	c.mu.Lock()
	if e := c.order.Front(); e != nil {
		conn, _ = c.order.Remove(e).(net.Conn)
		delete(c.elements, conn)
	}
	c.mu.Unlock()
	if conn != nil {
		_ = socket.Unwrap(conn).Close() // first, because sending a TLS alert could block
		_ = conn.Close()
	}
}
