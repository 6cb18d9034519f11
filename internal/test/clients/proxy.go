//go:build unix

package clients

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A filter returns what the proxy passes on in place of a message, in either direction; nil drops it. Many goroutines call it at once.
type filter func(*link, wire.Message) wire.Message

// proxy stands between one client and all nodes. It is safe for concurrent use.
type proxy struct {
	endpoints []string // one for each node
	running   sync.WaitGroup

	mu     sync.Mutex // guards all below
	nodes  []string
	filter filter
	links  []*link
}

// link is one connection of the client.
type link struct {
	cut    context.CancelFunc
	silent atomic.Bool
}

func (s *scene) startProxy() *proxy {
	p := &proxy{nodes: s.cluster.Endpoints(), filter: passAll}
	s.Cleanup(p.running.Wait)
	var listeners []net.Listener
	for range p.nodes {
		l, err := new(net.ListenConfig).Listen(s.Context(), "tcp", "127.0.0.1:0")
		s.must(err)
		s.Cleanup(func() { _ = l.Close() })
		listeners, p.endpoints = append(listeners, l), append(p.endpoints, l.Addr().String())
	}
	for node, l := range listeners {
		p.running.Go(func() { p.accept(s.Context(), l, node) })
	}
	return p
}

func (p *proxy) accept(ctx context.Context, l net.Listener, node int) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		p.running.Go(func() { p.serve(ctx, conn, node) })
	}
}

func (p *proxy) serve(ctx context.Context, toClient net.Conn, node int) {
	defer func() { _ = toClient.Close() }()
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	l := &link{cut: cut}
	p.mu.Lock()
	p.links = append(p.links, l)
	address := p.nodes[node]
	p.mu.Unlock()
	toNode, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	p.running.Go(func() { p.forward(ctx, l, toClient, toNode) })
	p.running.Go(func() { p.forward(ctx, l, toNode, toClient) })
	<-ctx.Done()
	_ = toNode.Close()
}

func (p *proxy) forward(ctx context.Context, l *link, from, to net.Conn) {
	defer l.cut()
	for r := wire.NewReader(from, wire.FrameMax); ; {
		m, err := r.Read()
		if err != nil {
			return
		}
		p.mu.Lock()
		p.hideNodes(m)
		filter := p.filter
		p.mu.Unlock()
		if ctx.Err() != nil { // the link was cut, and this filter may be meant for the next one
			return
		}
		if m = filter(l, m); m == nil || l.silent.Load() {
			continue
		}
		frame := encode(m)
		if _, err := to.Write(frame); frame == nil || err != nil {
			return
		}
	}
}

// frames is a filter result that replaces a message with encoded frames.
type frames struct {
	wire.Message
	encoded []byte
}

// encode returns the bytes to send for m, or nil if m cannot be encoded.
func encode(m wire.Message) []byte {
	if f, ok := m.(frames); ok {
		return f.encoded
	}
	frame, err := wire.Append(nil, m)
	if err != nil {
		return nil
	}
	return frame
}

// hideNodes replaces the addresses of nodes with those of the proxy, or the client would go around it. The caller holds mu.
func (p *proxy) hideNodes(m wire.Message) {
	var nodes []wire.Node
	if welcome, ok := m.(*wire.Welcome); ok {
		nodes = welcome.Nodes
	} else if changed, ok := m.(*wire.Nodes); ok {
		nodes = changed.Nodes
	}
	for i, n := range nodes {
		if at := slices.Index(p.nodes, n.Address); at >= 0 {
			nodes[i].Address = p.endpoints[at]
		}
	}
}

func passAll(_ *link, m wire.Message) wire.Message { return m }

func dropAll(*link, wire.Message) wire.Message { return nil }

func cutLink(l *link, _ wire.Message) wire.Message {
	l.cut()
	return nil
}

func (p *proxy) set(f filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filter = f
}

// once applies a filter to the next message of a type, and passes all others. The result reports whether that message has come.
func (p *proxy) once(of wire.Type, f filter) func() bool {
	var done atomic.Bool
	p.set(func(l *link, m wire.Message) wire.Message {
		if m.Type() == of && done.CompareAndSwap(false, true) {
			return f(l, m)
		}
		return m
	})
	return done.Load
}

// reset cuts all connections. The filter applies to the next ones.
func (p *proxy) reset(f filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.links {
		l.cut()
	}
	p.links, p.filter = nil, f
}

// silence leaves the present connections open, and passes nothing on them any more.
func (p *proxy) silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.links {
		l.silent.Store(true)
	}
}

// redirect leads new connections to other nodes.
func (p *proxy) redirect(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = nodes
}
