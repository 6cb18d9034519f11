package fakenet

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// backlog is the maximum number of connections that a listener queues for Accept.
const backlog = 128

// Network is a set of hosts and the links between them. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below; acquired before pipe.mu
	listeners map[string]*listener
	sockets   map[string]*packetConn // datagram sockets, by address
	links     map[link]linkState
	blocked   map[route]bool
	pipes     map[*pipe]struct{} // pipes with at least one open end
	changed   chan struct{}      // closed and replaced whenever a link changes
	lastPort  int                // most recently allocated port
}

// link is the one-way path from one host to another.
type link struct{ from, to string }

// route identifies the connections that a host dials to an address.
type route struct{ from, address string }

// linkState holds the faults of a link. The zero value is a healthy link.
type linkState struct {
	cut   bool
	delay time.Duration
}

// New returns a network in which all hosts can reach each other without delay.
func New() *Network {
	return &Network{
		listeners: make(map[string]*listener), sockets: make(map[string]*packetConn), links: make(map[link]linkState),
		pipes: make(map[*pipe]struct{}), changed: make(chan struct{}), lastPort: 50_000,
		blocked: make(map[route]bool),
	}
}

// Host returns the host with the given name. Hosts do not have to be created first.
func (n *Network) Host(name string) *Host { return &Host{net: n, name: name} }

// Cut blocks all traffic between two hosts, in both directions.
func (n *Network) Cut(a, b string) {
	n.CutOneWay(a, b)
	n.CutOneWay(b, a)
}

// CutOneWay blocks all traffic from one host to another.
func (n *Network) CutOneWay(from, to string) {
	n.updateLink(link{from, to}, func(s *linkState) { s.cut = true })
}

// Heal undoes Cut and CutOneWay. Data that was written to connections in the meantime is delivered.
func (n *Network) Heal(a, b string) {
	n.updateLink(link{a, b}, func(s *linkState) { s.cut = false })
	n.updateLink(link{b, a}, func(s *linkState) { s.cut = false })
}

// BlockPort drops the traffic of all existing and future connections that a host dials to address,
// as a firewall does. It is independent of Cut and Heal.
func (n *Network) BlockPort(from, address string) { n.setBlocked(route{from, address}, true) }

// UnblockPort undoes BlockPort.
func (n *Network) UnblockPort(from, address string) { n.setBlocked(route{from, address}, false) }

func (n *Network) setBlocked(r route, isBlocked bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[r] = isBlocked
	n.updatePipes(func(p *pipe) bool { return p.route == r })
}

// stateOf returns the faults of one direction of a connection. n.mu must be held.
func (n *Network) stateOf(l link, r route) linkState {
	s := n.links[l]
	s.cut = s.cut || n.blocked[r]
	return s
}

// Delay sets the one-way latency between two hosts, in both directions. It applies to data sent
// after the call.
func (n *Network) Delay(a, b string, d time.Duration) {
	n.DelayOneWay(a, b, d)
	n.DelayOneWay(b, a, d)
}

// DelayOneWay is like Delay, but affects only one direction.
func (n *Network) DelayOneWay(from, to string, d time.Duration) {
	n.updateLink(link{from, to}, func(s *linkState) { s.delay = d })
}

// Reset resets all connections of a host, as the kernel does when a process dies. A peer behind a
// cut link sees the reset only after the link is healed.
func (n *Network) Reset(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for p := range n.pipes {
		if p.link.from == host || p.link.to == host {
			p.reset(host)
		}
	}
}

// updateLink applies change to the state of a link and updates all connections that use the link.
func (n *Network) updateLink(l link, change func(*linkState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.links[l]
	change(&s)
	n.links[l] = s
	n.updatePipes(func(p *pipe) bool { return p.link == l })
}

// updatePipes applies a change of faults to the affected pipes and to dials. n.mu must be held.
func (n *Network) updatePipes(isAffected func(*pipe) bool) {
	for p := range n.pipes {
		if isAffected(p) {
			p.setState(n.stateOf(p.link, p.route))
		}
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// Host is a machine on a Network. It is safe for concurrent use.
type Host struct {
	net  *Network
	name string
}

// Listen listens on address, which has the form host:port. The host must be empty, a wildcard or
// loopback address, or the name of h. If the port is 0, an unused port is chosen.
func (h *Host) Listen(address string) (net.Listener, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	addr, err := h.bind(address, func(addr string) bool { return n.listeners[addr] != nil })
	if err != nil {
		return nil, err
	}
	l := &listener{net: n, addr: Addr(addr), pending: make(chan *conn, backlog), closed: make(chan struct{})}
	n.listeners[addr] = l
	return l, nil
}

// bind resolves a listen address and checks that it is local and not in use. h.net.mu must be held.
func (h *Host) bind(address string, inUse func(addr string) bool) (string, error) {
	addr, err := h.resolve(address)
	if err != nil {
		return "", &net.OpError{Op: "listen", Net: "mem", Addr: Addr(address), Err: err}
	}
	host, port, _ := net.SplitHostPort(addr)
	if port == "0" {
		addr = h.net.allocAddr(host)
	}
	switch {
	case host != h.name:
		err = syscall.EADDRNOTAVAIL
	case inUse(addr):
		err = syscall.EADDRINUSE
	default:
		return addr, nil
	}
	return "", &net.OpError{Op: "listen", Net: "mem", Addr: Addr(addr), Err: err}
}

// resolve replaces an empty, wildcard or loopback host in address with the name of h.
func (h *Host) resolve(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("invalid port %q: must be a number from 0 to 65535", port)
	}
	switch host {
	case "", "0.0.0.0", "::", "localhost", "127.0.0.1", "::1":
		host = h.name
	}
	return net.JoinHostPort(host, port), nil
}

// allocAddr returns an address on host with a new ephemeral port. n.mu must be held.
func (n *Network) allocAddr(host string) string {
	n.lastPort++
	return net.JoinHostPort(host, strconv.Itoa(n.lastPort))
}

// Dial connects to the listener at address. If the link is cut, Dial blocks until it is healed or
// ctx is done.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := h.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "mem", Addr: Addr(address), Err: err}
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, address string) (*conn, error) {
	addr, err := h.resolve(address)
	if err != nil {
		return nil, err
	}
	if err := h.net.awaitRoundTrip(ctx, h.name, addr); err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	l := h.net.listeners[addr]
	h.net.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	client, server := h.net.connect(h.name, l.addr)
	select {
	case l.pending <- server:
		return client, nil
	case <-l.closed:
		err = syscall.ECONNREFUSED
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	client.abort()
	return nil, err
}

// awaitRoundTrip blocks until a packet could have traveled from a host to an address and back.
func (n *Network) awaitRoundTrip(ctx context.Context, from, address string) error {
	to, _, _ := net.SplitHostPort(address)
	for {
		n.mu.Lock()
		forward := n.stateOf(link{from, to}, route{from, address})
		reverse := n.links[link{to, from}]
		changed := n.changed
		n.mu.Unlock()
		var arrived <-chan time.Time
		if !forward.cut && !reverse.cut {
			if forward.delay+reverse.delay <= 0 {
				return context.Cause(ctx)
			}
			t := time.NewTimer(forward.delay + reverse.delay)
			defer t.Stop()
			arrived = t.C
		}
		select {
		case <-arrived:
			return nil
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// connect creates a connection and returns its two ends.
func (n *Network) connect(from string, to Addr) (client, server *conn) {
	host, _, _ := net.SplitHostPort(string(to))
	n.mu.Lock()
	defer n.mu.Unlock()
	forward, reverse := link{from, host}, link{host, from}
	r := route{from, string(to)}
	out, in := newPipe(forward, r, n.stateOf(forward, r)), newPipe(reverse, r, n.stateOf(reverse, r))
	n.pipes[out], n.pipes[in] = struct{}{}, struct{}{}
	local := Addr(n.allocAddr(from))
	client = newConn(n, local, to, in, out)
	server = newConn(n, to, local, out, in)
	return client, server
}

// removePipe unregisters a pipe that is no longer in use.
func (n *Network) removePipe(p *pipe) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.pipes, p)
}

// listener implements net.Listener.
type listener struct {
	net     *Network
	addr    Addr
	pending chan *conn
	once    sync.Once
	closed  chan struct{}
}

// Accept waits for and returns the next connection.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "mem", Addr: l.addr, Err: net.ErrClosed}
	default:
	}
	select {
	case c := <-l.pending:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "mem", Addr: l.addr, Err: net.ErrClosed}
	}
}

// Close closes the listener and resets the connections that have not been accepted.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, string(l.addr))
		l.net.mu.Unlock()
		close(l.closed)
	})
	for {
		select {
		case c := <-l.pending:
			c.abort()
		default:
			return nil
		}
	}
}

// Addr returns the listener's address.
func (l *listener) Addr() net.Addr { return l.addr }

// Addr is a net.Addr of the form host:port.
type Addr string

// Network returns "mem".
func (Addr) Network() string { return "mem" }

// String returns the address.
func (a Addr) String() string { return string(a) }
