package lockdtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"go.opentelemetry.io/otel/metric/noop"
	tracenoop "go.opentelemetry.io/otel/trace/noop"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/lockd"
)

const (
	// maxWait limits every wait, so that a mistake fails the test with a clear message.
	maxWait = 10 * time.Second

	// bubbleEndpoint is the address that a node in a bubble advertises. Nothing can listen on it.
	bubbleEndpoint = "127.0.0.1:0"

	// firstToken replaces the first fencing token of a cluster, which is normally derived from the
	// clock. A bubble's clock starts too early for that. Like a real token, it exceeds 32 bits.
	firstToken = 1 << 40
)

// A Node is the lockd node of one test. Its methods are safe for concurrent use.
//
// A method that fails calls [testing.TB.Fatal].
type Node struct {
	t        testing.TB
	inBubble bool
	endpoint string
	network  *network
	log      *slog.Logger
	app      *client.Client // returned by Start
	other    *client.Client // acts for Hold and Lose, and is never disconnected

	ended  chan struct{} // closed when the node's cleanup starts
	losing work.Counter  // calls of Lose in progress, which can start concurrently with the cleanup
}

// Start starts a node without any locks, and returns a client for the code under test. The cluster
// supports all features of this version of lockd. The client and the node stop when the test ends.
//
// The client has the default settings. To change one, such as the TTL, use [Node.Config].
func Start(t testing.TB) (*client.Client, *Node) {
	t.Helper()
	n := &Node{
		t: t, inBubble: isInBubble(), endpoint: bubbleEndpoint, network: newNetwork(), log: newLogger(t),
		ended: make(chan struct{}),
	}
	if !n.inBubble {
		// The port must be open from the start, because the node advertises it to its clients.
		p, err := startProxy(context.WithoutCancel(t.Context()), n.network)
		if err != nil {
			t.Fatalf("lockdtest: %v", err)
		}
		t.Cleanup(p.close)
		n.endpoint = p.listener.Addr().String()
	}
	if err := n.startServer(); err != nil {
		t.Fatalf("lockdtest: start node: %v", err)
	}
	n.other = n.newClient(client.Config{
		Endpoints: []string{n.endpoint}, Dial: n.network.dialAsOther, Identity: "lockdtest",
		TTL:    10 * time.Minute, // a pause in a debugger must not end a hold
		Logger: slog.New(slog.DiscardHandler),
		// A test that checks the spans or metrics of its own code must not see this client's.
		TracerProvider: tracenoop.NewTracerProvider(), MeterProvider: noop.NewMeterProvider(),
	})
	n.app = n.newClient(n.Config())
	t.Cleanup(func() {
		close(n.ended)
		if done := n.losing.Pending(); done != nil {
			<-done
		}
	})
	return n.app, n
}

// isInBubble reports whether the caller runs in a testing/synctest bubble, where time.Now returns
// no monotonic reading. Package synctest has no function for this.
func isInBubble() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal ignores the monotonic reading
}

// startServer runs the node until the test ends, and waits until it is ready.
func (n *Node) startServer() error {
	ready := make(chan struct{})
	server, err := lockd.New(lockd.Config{
		Memory: true, TokenFloor: firstToken, Logger: n.log.With("source", "node"),
		Listen: n.network.listen, Dial: n.network.hosts.Host(nodeHost).Dial,
		ListenClient: clientAddress, AdvertiseClient: n.endpoint, ListenHTTP: lockd.Off,
		Insecure: true, // the addresses look remote, but the network is in memory
		// On any other host, the node would first wait for an existing cluster to contact it.
		ListenRaft: "127.0.0.1:2", AdvertiseRaft: "127.0.0.1:2",
		// A single node needs no heartbeats, and each one costs real time in a bubble.
		Heartbeat: time.Second, ElectionTimeout: 10 * time.Second,
		Ready: func(lockd.Addresses) { close(ready) },
	})
	if err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		// The test's context ends before the cleanup functions, which may still need the node.
		if err := server.Run(context.WithoutCancel(n.t.Context())); !errors.Is(err, lockd.ErrClosed) {
			n.t.Errorf("lockdtest: node stopped: %v", err)
		}
	}()
	n.t.Cleanup(func() {
		_ = server.Close() // never fails
		<-exited
	})
	select {
	case <-ready:
		return nil
	case <-exited:
		return lockd.ErrNotRunning
	case <-time.After(maxWait):
		return fmt.Errorf("not ready after %v", maxWait)
	}
}

// withTimeout returns a context that is also usable in the test's cleanup functions.
func (n *Node) withTimeout(timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(n.t.Context()), timeout)
}

// newClient returns a client that is closed when the test ends.
func (n *Node) newClient(cfg client.Config) *client.Client {
	n.t.Helper()
	c, err := client.New(cfg)
	if err != nil {
		n.t.Fatalf("lockdtest: %v", err)
	}
	n.t.Cleanup(func() { n.closeClient(c) })
	return c
}

// closeClient closes c without waiting for running work or an unreachable node.
func (n *Node) closeClient(c *client.Client) {
	ctx, cancel := n.withTimeout(0)
	defer cancel()
	_ = c.Close(ctx)
}

// Config returns a configuration with which the code under test can create its own client. The
// client connects in memory, so the Dial field must be kept. The caller must close the client
// before the test ends.
func (n *Node) Config() client.Config {
	return client.Config{
		Endpoints: []string{n.endpoint},
		Dial:      func(ctx context.Context, _ string) (net.Conn, error) { return n.network.dial(ctx) },
		Identity:  "code under test",
		Logger:    n.log.With("source", "client"),
	}
}

// Endpoint returns the node's address as host:port. It is a free port on the loopback interface,
// without TLS, which subprocesses can use too:
//
//	t.Setenv("LOCKD_ENDPOINTS", node.Endpoint())
//
// Endpoint fails the test in a synctest bubble, whose clock stops while a goroutine waits for a
// socket. Use [Node.Config] there.
func (n *Node) Endpoint() string {
	n.t.Helper()
	if n.inBubble {
		n.t.Fatal("lockdtest: a node in a synctest bubble has no endpoint (use Node.Config)")
	}
	return n.endpoint
}

// Disconnect makes the cluster unreachable for the code under test. It resets all connections and
// refuses new ones until [Node.Reconnect] is called. The locks of [Node.Hold] are not affected.
//
// As in a real outage, locks stay valid until their deadline, which is up to a session TTL away.
// Use a synctest bubble or a short TTL to test their expiry.
func (n *Node) Disconnect() { n.network.setDisconnected(true) }

// Reconnect reverses [Node.Disconnect]. It does not wait for the clients, which reconnect at their
// next attempt.
func (n *Node) Reconnect() { n.network.setDisconnected(false) }
