package clitest

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/lockd"
)

// A Proxy is a TCP proxy between a client and a node. While it is partitioned, it keeps
// its connections open and delays all data, because TCP retransmits what a network drops.
type Proxy struct {
	net.Listener
	Latency time.Duration // in each direction; set it before Start
	target  string
	stall   atomic.Pointer[stall]
}

// A stall delays the data that follows a trigger.
type stall struct {
	trigger []byte
	started atomic.Bool
	ended   chan struct{}
}

// admit blocks until data may be forwarded. A nil stall admits all data.
func (s *stall) admit(ctx context.Context, data []byte) {
	switch {
	case s == nil:
	case s.started.Load():
		select {
		case <-s.ended:
		case <-ctx.Done():
		}
	case bytes.Contains(data, s.trigger):
		s.started.Store(true)
	}
}

// NewProxy returns a proxy that listens but does not accept connections until Start is
// called.
func NewProxy(t *testing.T) *Proxy {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // also keeps the garbage collector from closing it earlier
	return &Proxy{Listener: l}
}

// StartProxiedServer starts a node that advertises the address of a running proxy. It returns the
// proxy and the node's own endpoint.
func StartProxiedServer(t *testing.T) (*Proxy, string) {
	t.Helper()
	p := NewProxy(t)
	endpoint := StartServer(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = p.Addr().String() })
	p.Start(t, endpoint)
	return p, endpoint
}

// Start forwards connections to target until the test ends.
func (p *Proxy) Start(t *testing.T, target string) {
	p.target = target
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := p.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { p.forward(t, conn) })
		}
	})
	t.Cleanup(func() {
		_ = p.Close()
		wg.Wait()
	})
}

// Partition delays all data in both directions until Heal is called.
func (p *Proxy) Partition() {
	s := &stall{ended: make(chan struct{})}
	s.started.Store(true)
	p.stall.Store(s)
}

// PartitionAfter starts a partition once it has forwarded a request that contains text.
func (p *Proxy) PartitionAfter(text string) {
	p.stall.Store(&stall{trigger: []byte(text), ended: make(chan struct{})})
}

// Heal ends the partition, if there is one.
func (p *Proxy) Heal() {
	if s := p.stall.Swap(nil); s != nil {
		close(s.ended)
	}
}

func (p *Proxy) forward(t *testing.T, clientConn net.Conn) {
	defer func() { _ = clientConn.Close() }()
	nodeConn, err := new(net.Dialer).DialContext(t.Context(), "tcp", p.target)
	if err != nil {
		return
	}
	defer func() { _ = nodeConn.Close() }()
	var wg sync.WaitGroup
	defer wg.Wait()
	done := make(chan struct{}, 2)
	copyData := func(dst io.Writer, src io.Reader) {
		b := make([]byte, 4096)
		for {
			n, err := src.Read(b)
			if err != nil {
				break
			}
			time.Sleep(p.Latency)
			p.stall.Load().admit(t.Context(), b[:n])
			if _, err := dst.Write(b[:n]); err != nil {
				break
			}
		}
		done <- struct{}{}
	}
	wg.Go(func() { copyData(nodeConn, clientConn) })
	wg.Go(func() { copyData(clientConn, nodeConn) })
	select {
	case <-done:
	case <-t.Context().Done():
	}
	_ = clientConn.Close()
	_ = nodeConn.Close()
}

// ClosedAddress returns an address that refuses connections until the test ends. It is the local
// address of an open connection, so no other process can listen on it.
func ClosedAddress(t *testing.T) string {
	t.Helper()
	listener := NewProxy(t)
	t.Cleanup(func() { _ = listener.Close() })
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}
