package fakenet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// conn is one end of a connection.
type conn struct {
	net           *Network
	local, remote Addr
	in, out       *pipe
	closed        chan struct{}
	once          sync.Once
	readDeadline  deadline
	writeDeadline deadline
}

func newConn(n *Network, local, remote Addr, in, out *pipe) *conn {
	return &conn{net: n, local: local, remote: remote, in: in, out: out, closed: make(chan struct{})}
}

// Read reads the available data into b. It blocks until some data has arrived.
func (c *conn) Read(b []byte) (int, error) {
	for {
		expired := c.readDeadline.done()
		if isClosed(expired) {
			return 0, c.wrapError("read", os.ErrDeadlineExceeded)
		}
		n, delay, changed, err := c.in.read(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, c.wrapError("read", err)
		}
		c.wait(changed, delay, expired)
	}
}

// Write writes all of b. It blocks while the send buffer is full.
func (c *conn) Write(b []byte) (int, error) {
	written := 0
	for {
		if c.writeDeadline.hasPassed() {
			return written, c.wrapError("write", os.ErrDeadlineExceeded)
		}
		n, changed, err := c.out.write(b[written:])
		written += n
		if err != nil || written == len(b) {
			return written, c.wrapError("write", err)
		}
		c.wait(changed, 0, c.writeDeadline.done())
	}
}

// TryWrite writes as much of b as fits in the send buffer and does not block, like a write to a
// nonblocking TCP socket.
func (c *conn) TryWrite(b []byte) (n int, err error) {
	if c.writeDeadline.hasPassed() {
		return 0, c.wrapError("write", os.ErrDeadlineExceeded)
	}
	n, _, err = c.out.write(b)
	return n, c.wrapError("write", err)
}

// wait blocks until changed or expired is closed, the connection is closed, or delay has passed. A
// zero delay means no time limit.
func (c *conn) wait(changed <-chan struct{}, delay time.Duration, expired <-chan struct{}) {
	var arrival <-chan time.Time
	if delay > 0 {
		t := time.NewTimer(delay)
		defer t.Stop()
		arrival = t.C
	}
	select {
	case <-changed:
	case <-arrival:
	case <-expired:
	case <-c.closed:
	}
}

// wrapError wraps err in a *net.OpError. Like package net, it returns io.EOF unwrapped.
func (c *conn) wrapError(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: "mem", Source: c.local, Addr: c.remote, Err: err}
}

// Close closes both directions. The peer reads the remaining data followed by io.EOF, and its
// writes fail.
func (c *conn) Close() error {
	err := c.wrapError("close", net.ErrClosed)
	c.once.Do(func() {
		err = nil
		close(c.closed)
		c.out.closeWrite()
		c.in.closeRead()
		for _, p := range []*pipe{c.in, c.out} {
			if p.isClosed() {
				c.net.removePipe(p)
			}
		}
		c.readDeadline.set(time.Time{})
		c.writeDeadline.set(time.Time{})
	})
	return err
}

// CloseWrite closes the sending direction. The peer can still write.
func (c *conn) CloseWrite() error {
	c.out.closeWrite()
	return nil
}

// abort resets a connection that was never accepted.
func (c *conn) abort() {
	for _, p := range []*pipe{c.in, c.out} {
		p.reset("")
		c.net.removePipe(p)
	}
}

// LocalAddr returns the address of this end.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr returns the address of the other end.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline sets the read and write deadlines.
func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline.set(t)
	c.writeDeadline.set(t)
	return nil
}

// SetReadDeadline sets the deadline for pending and future Read calls. A zero t means no deadline.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.set(t)
	return nil
}

// SetWriteDeadline sets the deadline for pending and future Write calls. A zero t means no
// deadline.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline.set(t)
	return nil
}

// deadline is a resettable deadline that goroutines can wait for. It uses no timer until the first
// call of done, because servers set a deadline for every write and few writes block.
type deadline struct {
	mu         sync.Mutex // guards the fields below
	at         time.Time  // zero if there is no deadline
	timer      *time.Timer
	generation uint64        // incremented by schedule, to invalidate earlier timers
	expired    chan struct{} // closed when the deadline passes; nil until done is called
}

func (d *deadline) hasPassed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.at.IsZero() && time.Until(d.at) <= 0
}

// done returns a channel that is closed when the deadline passes.
func (d *deadline) done() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expired == nil {
		d.schedule()
	}
	return d.expired
}

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = t
	if d.expired != nil {
		d.schedule()
	}
}

// schedule arranges for d.expired to be closed at d.at. d.mu must be held.
func (d *deadline) schedule() {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.generation++
	if d.expired == nil || isClosed(d.expired) {
		d.expired = make(chan struct{})
	}
	if d.at.IsZero() {
		return
	}
	remaining := time.Until(d.at)
	if remaining <= 0 {
		close(d.expired)
		return
	}
	generation := d.generation
	d.timer = time.AfterFunc(remaining, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.generation == generation {
			close(d.expired)
		}
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
