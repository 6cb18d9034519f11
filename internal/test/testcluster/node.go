package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd"
)

// nodeTimeout is how long a node may take to start or stop. It makes a stuck test fail with a clear
// message before the test binary times out.
const nodeTimeout = time.Minute

// HostConfig returns the configuration of a node on a host of an in-memory network. The node uses
// the default client and Raft ports without protection, and has no HTTP port. The caller sets its
// name and storage.
func HostConfig(network *fakenet.Network, host string) lockd.Config {
	h := network.Host(host)
	return lockd.Config{
		Listen:       func(_ context.Context, addr string) (net.Listener, error) { return h.Listen(addr) },
		ListenPacket: func(_ context.Context, addr string) (net.PacketConn, error) { return h.ListenPacket(addr) },
		Dial:         h.Dial,
		ListenClient: host + ":7400", ListenRaft: host + ":7401", ListenHTTP: lockd.Off, Insecure: true,
	}
}

// A Node is a lockd node in the test process that can be stopped and restarted. It embeds the
// server of its latest start. Only the methods of that server are safe for concurrent use.
type Node struct {
	*lockd.Server

	// Config is the configuration for the next start.
	Config lockd.Config

	t   testing.TB
	run *run // nil while the node is down
}

// run is the life of a node from one start to the next exit.
type run struct {
	cancel context.CancelFunc
	ready  chan struct{}
	done   chan struct{}
	err    error // result of Server.Run; set before done is closed
}

// Launch starts a node that belongs to no Cluster. The caller must stop or crash it.
func Launch(t testing.TB, config lockd.Config) *Node {
	t.Helper()
	n := &Node{Config: config, t: t}
	n.Start()
	return n
}

// Start starts the node in the background. The node must be down.
func (n *Node) Start() {
	n.t.Helper()
	r := &run{ready: make(chan struct{}), done: make(chan struct{})}
	config := n.Config
	onReady := config.Ready
	config.Ready = func(addrs lockd.Addresses) {
		if onReady != nil {
			onReady(addrs)
		}
		close(r.ready)
	}
	server, err := lockd.New(config)
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(n.t.Context()))
	n.Server = server
	n.run = r
	r.cancel = cancel
	go func() {
		defer close(r.done)
		defer cancel()
		r.err = server.Run(ctx)
	}()
}

// WaitReady waits until the node is ready. The node must not be down.
func (n *Node) WaitReady() {
	n.t.Helper()
	select {
	case <-n.run.ready:
	case <-n.run.done:
		n.t.Fatalf("node %s exited: %v", n.Config.Name, n.run.err)
	case <-time.After(nodeTimeout):
		n.t.Fatalf("node %s is not ready after %v", n.Config.Name, nodeTimeout)
	}
}

// Exited reports whether the node is down or has exited by itself.
func (n *Node) Exited() bool {
	if n.run == nil {
		return true
	}
	select {
	case <-n.run.done:
		return true
	default:
		return false
	}
}

// Wait waits until the node has exited, and returns the error with which it exited. The node is
// then down. Wait also returns an error if the node is still running after the timeout.
func (n *Node) Wait(timeout time.Duration) error {
	r := n.run
	select {
	case <-r.done:
		n.run = nil
		return r.err
	case <-time.After(timeout):
		return fmt.Errorf("node is still running after %v", timeout)
	}
}

// Shutdown starts a graceful shutdown and does not wait for it.
func (n *Node) Shutdown() { n.run.cancel() }

// Stop shuts the node down gracefully. An error fails the test. Stop does nothing if the node is
// down.
func (n *Node) Stop() {
	n.t.Helper()
	if n.run == nil {
		return
	}
	n.Shutdown()
	if err := n.Wait(nodeTimeout); err != nil {
		n.t.Errorf("stop node %s: %v", n.Config.Name, err)
	}
}

// Crash stops the node as a crash of its process would. It fails the test if the node had already
// exited with an error. Crash does nothing if the node is down.
func (n *Node) Crash() {
	n.t.Helper()
	if n.run == nil {
		return
	}
	_ = n.Close() // Close never fails
	if err := n.Wait(nodeTimeout); err != nil && !errors.Is(err, lockd.ErrClosed) {
		n.t.Errorf("node %s failed before its crash: %v", n.Config.Name, err)
	}
}
