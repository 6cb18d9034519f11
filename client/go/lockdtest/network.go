package lockdtest

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/fakenet"
)

// Hosts and addresses of the in-memory network.
const (
	nodeHost  = "node"
	appHost   = "app" // the code under test
	otherHost = "other"

	clientAddress = nodeHost + ":1"
)

var errDisconnected = errors.New("connection refused by lockdtest.Node.Disconnect")

// A network connects the clients to the node in memory. It observes the messages that the code
// under test receives, so that Lose can wait for a grant and for the delivery of the loss. It is
// safe for concurrent use.
type network struct {
	hosts *fakenet.Network

	mu           sync.Mutex // guards the fields below
	disconnected bool
	conns        map[*observedConn]map[uint64]bool // open connections, each with its leases by token
	holds        map[uint64]bool                   // tokens that were granted; false once revoked
	granted      signal                            // a token was added to holds
	changed      signal                            // a loss was delivered, or can no longer be
}

// A signal wakes the goroutines that wait for an event. Its owner's mutex guards it.
type signal struct{ c chan struct{} }

// next returns a channel that the next call of notify closes.
func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) notify() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

func newNetwork() *network {
	return &network{hosts: fakenet.New(), conns: make(map[*observedConn]map[uint64]bool), holds: make(map[uint64]bool)}
}

// listen implements lockd.Config.Listen.
func (n *network) listen(_ context.Context, address string) (net.Listener, error) {
	return n.hosts.Host(nodeHost).Listen(address)
}

// dialAsOther opens a connection to the node that is neither observed nor ever disconnected.
func (n *network) dialAsOther(ctx context.Context, _ string) (net.Conn, error) {
	return n.hosts.Host(otherHost).Dial(ctx, clientAddress)
}

// dial opens a connection to the node for the code under test.
func (n *network) dial(ctx context.Context) (net.Conn, error) {
	if n.isDisconnected() {
		return nil, errDisconnected
	}
	raw, err := n.hosts.Host(appHost).Dial(ctx, clientAddress)
	if err != nil {
		return nil, err
	}
	c := &observedConn{Conn: raw, network: n, reader: wire.NewReader(raw, wire.MaxFrameSize)}
	n.mu.Lock()
	n.conns[c] = make(map[uint64]bool)
	n.mu.Unlock()
	if n.isDisconnected() { // the reset may have preceded the dial
		return nil, errors.Join(errDisconnected, c.Close())
	}
	return c, nil
}

func (n *network) isDisconnected() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.disconnected
}

func (n *network) setDisconnected(disconnected bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disconnected = disconnected
	if disconnected {
		n.hosts.Reset(appHost)
		clear(n.conns)
		n.changed.notify()
	}
}

// remove records that c was closed.
func (n *network) remove(c *observedConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
	n.changed.notify()
}

// record notes that the client of c has processed m.
func (n *network) record(c *observedConn, m wire.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch m := m.(type) {
	case *wire.Reply:
		isLease := m.Outcome.Deadline != 0
		if m.Outcome.Code == wire.Granted || (isLease && m.Outcome.Code == wire.OK) {
			n.recordGrantLocked(m.Outcome.Token)
			if leases := n.conns[c]; isLease && leases != nil {
				leases[m.Outcome.Token] = true
			}
		}
	case *wire.WaitOver:
		// A client renews a lease for which it has waited before it returns the lease.
		if m.Outcome.Code == wire.Granted && m.Outcome.Deadline == 0 {
			n.recordGrantLocked(m.Outcome.Token)
		}
	case *wire.Revoked:
		if !m.Pending {
			n.holds[m.Token] = false
			delete(n.conns[c], m.Token)
			n.changed.notify()
		}
	}
}

func (n *network) recordGrantLocked(token uint64) {
	if _, known := n.holds[token]; !known {
		n.holds[token] = true
		n.granted.notify()
	}
}

// nextGrant returns a channel that is closed when the code under test receives its next grant.
func (n *network) nextGrant() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.granted.next()
}

// wasGranted reports whether the code under test has received the token, and not its revocation.
func (n *network) wasGranted(token uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.holds[token]
}

// awaitLoss waits until no revocation of a broken hold is on its way to the code under test. It
// returns false if ctx ends first.
func (n *network) awaitLoss(ctx context.Context, token uint64, isLease bool) bool {
	for {
		n.mu.Lock()
		pending, changed := n.isLossPendingLocked(token, isLease), n.changed.next()
		n.mu.Unlock()
		if !pending {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// isLossPendingLocked implements awaitLoss. A node sends the revocation of a lock to the session's
// current or next connection, but that of a lease only to connections that acquired or renewed it.
func (n *network) isLossPendingLocked(token uint64, isLease bool) bool {
	if !isLease {
		return n.holds[token] && !n.disconnected
	}
	for _, leases := range n.conns {
		if leases[token] {
			return true
		}
	}
	return false
}

// An observedConn is the client's end of a connection. A Read returns at most one message. The
// client processes each message before it reads on, so the next Read proves that it has done so.
type observedConn struct {
	net.Conn
	network *network

	// The fields below belong to the goroutine that reads.
	reader  *wire.Reader
	current wire.Message // nil once it is recorded
	unread  []byte       // remainder of the encoding of current
}

// Read implements net.Conn.
func (c *observedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		c.network.record(c, c.current)
		c.current = nil
		m, err := c.reader.Read()
		if err != nil {
			return 0, err
		}
		if c.unread, err = wire.Append(nil, m); err != nil {
			return 0, err
		}
		c.current = m
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Close implements net.Conn.
func (c *observedConn) Close() error {
	c.network.remove(c)
	return c.Conn.Close()
}
