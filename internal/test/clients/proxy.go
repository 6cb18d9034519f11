//go:build unix

package clients

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A filter returns the message that the proxy forwards in place of the original, or nil to drop it.
// Filters apply in both directions and are called concurrently.
type filter func(*proxyConn, wire.Message) wire.Message

// A proxy forwards traffic between one client and all nodes. It is safe for concurrent use.
type proxy struct {
	endpoints []string // one listener address per node
	wg        sync.WaitGroup
	tls       atomic.Pointer[tls.Config] // nil if clients connect without TLS

	mu     sync.Mutex // guards the fields below
	nodes  []string
	filter filter
	conns  []*proxyConn
}

// A proxyConn is one client connection through the proxy.
type proxyConn struct {
	node       int // index of the node that it leads to
	cancel     context.CancelFunc
	blackholed atomic.Bool
	toNode     net.Conn
}

const loopback = "127.0.0.1"

// startProxy starts a proxy that listens on the given IP address.
func (fx *fixture) startProxy(ip string) *proxy {
	p := &proxy{nodes: fx.cluster.Endpoints(), filter: passAll}
	fx.Cleanup(p.wg.Wait)
	var listeners []net.Listener
	for range p.nodes {
		var l net.Listener
		fx.onHost(func() (err error) {
			l, err = new(net.ListenConfig).Listen(fx.Context(), "tcp", net.JoinHostPort(ip, "0"))
			return err
		})
		fx.Cleanup(func() { _ = l.Close() })
		listeners, p.endpoints = append(listeners, l), append(p.endpoints, l.Addr().String())
	}
	for node, l := range listeners {
		p.wg.Go(func() { p.accept(fx.Context(), l, node) })
	}
	return p
}

func (p *proxy) accept(ctx context.Context, l net.Listener, node int) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		if config := p.tls.Load(); config != nil {
			conn = tls.Server(conn, config)
		}
		p.wg.Go(func() { p.serve(ctx, conn, node) })
	}
}

func (p *proxy) serve(ctx context.Context, toClient net.Conn, node int) {
	defer func() { _ = toClient.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := &proxyConn{node: node, cancel: cancel}
	p.mu.Lock()
	p.conns = append(p.conns, c)
	address := p.nodes[node]
	p.mu.Unlock()
	toNode, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	c.toNode = toNode
	p.wg.Go(func() { p.forward(ctx, c, toClient, toNode) })
	p.wg.Go(func() { p.forward(ctx, c, toNode, toClient) })
	<-ctx.Done()
	_ = toNode.Close()
}

func (p *proxy) forward(ctx context.Context, c *proxyConn, from, to net.Conn) {
	defer c.cancel()
	for r := wire.NewReader(from, wire.MaxFrameSize); ; {
		m, err := r.Read()
		if err != nil {
			return
		}
		p.mu.Lock()
		p.rewriteAddresses(m)
		filter := p.filter
		p.mu.Unlock()
		// The connection is closed, and the filter may be intended for the next connection.
		if ctx.Err() != nil {
			return
		}
		m = filter(c, m)
		if m == nil || c.blackholed.Load() {
			continue
		}
		frame := encode(m)
		if frame == nil {
			return
		}
		// After an error, the other direction delivers the peer's last messages.
		_, _ = to.Write(frame)
	}
}

// rawFrames is a filter result that replaces a message with pre-encoded frames.
type rawFrames struct {
	wire.Message
	encoded []byte
}

// encode returns the bytes to send for m, or nil if m cannot be encoded.
func encode(m wire.Message) []byte {
	if f, ok := m.(rawFrames); ok {
		return f.encoded
	}
	frame, err := wire.Append(nil, m)
	if err != nil {
		return nil
	}
	return frame
}

// rewriteAddresses replaces node addresses in m with proxy addresses, so the client cannot bypass
// the proxy. The caller must hold p.mu.
func (p *proxy) rewriteAddresses(m wire.Message) {
	nodes := advertisedNodes(m)
	for i, n := range nodes {
		if index := slices.Index(p.nodes, n.Address); index >= 0 {
			nodes[i].Address = p.endpoints[index]
		}
	}
}

// advertisedNodes returns the node list in m, or nil if m has none.
func advertisedNodes(m wire.Message) []wire.Node {
	switch m := m.(type) {
	case *wire.Welcome:
		return m.Nodes
	case *wire.Nodes:
		return m.Nodes
	}
	return nil
}

func passAll(_ *proxyConn, m wire.Message) wire.Message { return m }

func dropAll(*proxyConn, wire.Message) wire.Message { return nil }

func dropKeepAliveResponses(_ *proxyConn, m wire.Message) wire.Message {
	if m.Type() == wire.TypeKeepAliveResponse {
		return nil
	}
	return m
}

func disconnect(c *proxyConn, _ wire.Message) wire.Message {
	c.cancel()
	return nil
}

// silence drops the message and all later ones on its connection.
func silence(c *proxyConn, _ wire.Message) wire.Message {
	c.blackholed.Store(true)
	return nil
}

// A gate delays requests until it opens, while other messages pass. A client would not repeat a
// dropped request on a working connection. The zero value is closed.
type gate struct {
	mu      sync.Mutex // guards the fields below
	isOpen  bool
	delayed []delayedRequest
}

type delayedRequest struct {
	conn  *proxyConn
	frame []byte
}

// delay is the filter for the requests that wait at the gate.
func (g *gate) delay(c *proxyConn, m wire.Message) wire.Message {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isOpen {
		return m
	}
	g.delayed = append(g.delayed, delayedRequest{c, encode(m)})
	return nil
}

func (g *gate) hasRequests() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.delayed) > 0
}

// open forwards the delayed requests and all later ones.
func (g *gate) open() {
	g.mu.Lock()
	delayed := g.delayed
	g.isOpen, g.delayed = true, nil
	g.mu.Unlock()
	for _, r := range delayed {
		_, _ = r.conn.toNode.Write(r.frame) // the client retries if the connection has closed
	}
}

// delayAll holds back the messages of the given types at a new gate.
func (p *proxy) delayAll(types ...wire.Type) *gate {
	g := &gate{}
	p.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if slices.Contains(types, m.Type()) {
			return g.delay(c, m)
		}
		return m
	})
	return g
}

func (p *proxy) setFilter(f filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filter = f
}

// once applies f to the next message of the given type and forwards all others. The returned
// function reports whether that message has arrived.
func (p *proxy) once(typ wire.Type, f filter) func() bool {
	var done atomic.Bool
	p.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if m.Type() == typ && done.CompareAndSwap(false, true) {
			return f(c, m)
		}
		return m
	})
	return done.Load
}

// reset closes all connections and sets the filter for new ones.
func (p *proxy) reset(f filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.cancel()
	}
	p.conns, p.filter = nil, f
}

// blackhole drops all further messages on the existing connections without closing them.
func (p *proxy) blackhole() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.blackholed.Store(true)
	}
}

// redirect sends new connections to the given nodes.
func (p *proxy) redirect(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = nodes
}
