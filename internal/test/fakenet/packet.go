package fakenet

import (
	"net"
	"os"
	"sync"
	"time"
)

// packetBacklog is the maximum number of unread datagrams that a socket queues. Further datagrams
// are dropped.
const packetBacklog = 1024

// datagram is a packet in flight.
type datagram struct {
	data []byte
	from Addr
}

// packetConn is a datagram socket. It implements net.PacketConn.
type packetConn struct {
	net          *Network
	host         string
	addr         Addr
	queue        chan datagram
	once         sync.Once
	closed       chan struct{}
	readDeadline deadline
}

// ListenPacket opens a datagram socket on address, which is interpreted as in [Host.Listen].
// Datagram ports are separate from stream ports. A datagram is silently dropped if the link is cut,
// no socket is bound to the destination, or the destination's queue is full.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	addr, err := h.bind(address, func(addr string) bool { return n.sockets[addr] != nil })
	if err != nil {
		return nil, err
	}
	c := &packetConn{
		net:    n,
		host:   h.name,
		addr:   Addr(addr),
		queue:  make(chan datagram, packetBacklog),
		closed: make(chan struct{}),
	}
	n.sockets[addr] = c
	return c, nil
}

// ReadFrom waits for a datagram and copies it into b. A datagram longer than b is truncated.
func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		expired := c.readDeadline.done()
		if isClosed(c.closed) {
			return 0, nil, &net.OpError{Op: "read", Net: "mem", Addr: c.addr, Err: net.ErrClosed}
		}
		if isClosed(expired) {
			return 0, nil, &net.OpError{Op: "read", Net: "mem", Addr: c.addr, Err: os.ErrDeadlineExceeded}
		}
		select {
		case d := <-c.queue:
			return copy(b, d.data), d.from, nil
		case <-c.closed:
		case <-expired:
		}
	}
}

// WriteTo sends a datagram. It does not report whether the datagram is delivered.
func (c *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	if isClosed(c.closed) {
		return 0, &net.OpError{Op: "write", Net: "mem", Addr: to, Err: net.ErrClosed}
	}
	host, _, err := net.SplitHostPort(to.String())
	if err != nil {
		return 0, &net.OpError{Op: "write", Net: "mem", Addr: to, Err: err}
	}
	c.net.mu.Lock()
	s := c.net.links[link{c.host, host}]
	c.net.mu.Unlock()
	if s.cut {
		return len(b), nil
	}
	d := datagram{data: append([]byte(nil), b...), from: c.addr}
	if s.delay <= 0 {
		c.net.deliver(to.String(), d)
	} else {
		time.AfterFunc(s.delay, func() { c.net.deliver(to.String(), d) })
	}
	return len(b), nil
}

// deliver queues d on the socket bound to the given address. It drops d if there is no such socket
// or its queue is full.
func (n *Network) deliver(to string, d datagram) {
	n.mu.Lock()
	c := n.sockets[to]
	n.mu.Unlock()
	if c == nil {
		return
	}
	select {
	case c.queue <- d:
	default:
	}
}

// Close closes the socket and unblocks pending ReadFrom calls.
func (c *packetConn) Close() error {
	err := error(&net.OpError{Op: "close", Net: "mem", Addr: c.addr, Err: net.ErrClosed})
	c.once.Do(func() {
		err = nil
		c.net.mu.Lock()
		delete(c.net.sockets, string(c.addr))
		c.net.mu.Unlock()
		close(c.closed)
		c.readDeadline.set(time.Time{})
	})
	return err
}

// LocalAddr returns the socket's address.
func (c *packetConn) LocalAddr() net.Addr { return c.addr }

// SetDeadline sets the read deadline. WriteTo never blocks and needs no deadline.
func (c *packetConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline sets the deadline for pending and future ReadFrom calls. A zero t means no
// deadline.
func (c *packetConn) SetReadDeadline(t time.Time) error {
	c.readDeadline.set(t)
	return nil
}

// SetWriteDeadline does nothing, because WriteTo never blocks.
func (c *packetConn) SetWriteDeadline(time.Time) error { return nil }
