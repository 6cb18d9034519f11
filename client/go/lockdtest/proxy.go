package lockdtest

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
)

// A proxy connects a loopback port to the in-memory network.
type proxy struct {
	listener   net.Listener
	cancel     context.CancelFunc
	goroutines sync.WaitGroup
}

// startProxy listens on a free port. The caller must call close.
func startProxy(ctx context.Context, to *network) (*proxy, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("open a loopback port: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	p := &proxy{listener: listener, cancel: cancel}
	p.goroutines.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.goroutines.Go(func() { forward(ctx, conn, to) })
		}
	})
	return p, nil
}

// forward copies data between conn and the node until either side closes or ctx ends.
func forward(ctx context.Context, conn net.Conn, to *network) {
	node, err := to.dial(ctx)
	if err != nil {
		_ = conn.Close()
		return
	}
	closeBoth := func() { _, _ = conn.Close(), node.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	copyAndClose := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src) // the client reports a broken connection
		closeBoth()
	}
	var wg sync.WaitGroup
	wg.Go(func() { copyAndClose(node, conn) })
	copyAndClose(conn, node)
	wg.Wait()
}

// close closes the port and all connections, and waits for the proxy's goroutines.
func (p *proxy) close() {
	_ = p.listener.Close()
	p.cancel()
	p.goroutines.Wait()
}
