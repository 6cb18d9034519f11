package testcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// nodeTimeout is how long a node may take to start or stop. It makes a stuck test fail with a clear
// message before the test binary times out.
const nodeTimeout = time.Minute

// Cluster is a set of nodes that run in the test process. It is not safe for concurrent use.
type Cluster struct {
	// Net is the in-memory network of a cluster from StartBubble, and nil otherwise. Each node is
	// the host with the node's name.
	Net *fakenet.Network

	t     testing.TB
	nodes []*node
}

// node is the state of a cluster member that persists across restarts.
type node struct {
	config lockd.Config

	mu        sync.Mutex // guards listeners
	listeners map[string]net.Listener

	server *Instance // nil while the node is down
	ready  chan lockd.Addresses
}

// Start runs n nodes on loopback and waits until all are ready. Each option can modify the
// configuration of each node.
func Start(t testing.TB, n int, options ...func(i int, c *lockd.Config)) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	for i := range n {
		nd := &node{listeners: map[string]net.Listener{}}
		nd.config = lockd.Config{
			Name: fmt.Sprintf("n%d", i+1), DataDir: filepath.Join(t.TempDir(), "data"), Listen: nd.listen,
			ListenClient: nd.reservePort(t), ListenRaft: nd.reservePort(t), ListenHTTP: nd.reservePort(t),
			Logger: slog.New(slog.DiscardHandler),
		}
		c.nodes = append(c.nodes, nd)
	}
	c.start(options)
	return c
}

// StartBubble is like Start, but for a testing/synctest bubble. The network is in memory, and so
// are the disks, which survive node restarts. Node i runs on the host Name(i). Clients dial with
// Net.Host(name).Dial, using any other name.
func StartBubble(t testing.TB, n int, options ...func(i int, c *lockd.Config)) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Net: fakenet.New()}
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		nd := &node{config: HostConfig(c.Net, name)}
		nd.config.Name, nd.config.Memory, nd.config.Disk = name, true, &lockd.MemoryDisk{}
		// Set the first fencing token explicitly. Tokens are normally derived from the clock, but a
		// bubble's clock starts in the year 2000, which is too early.
		nd.config.TokenFloor = 1 << 30
		c.nodes = append(c.nodes, nd)
	}
	c.start(options)
	// Wait until the followers have connected to the leader and the cluster version has been
	// raised. Both happen shortly after the nodes are ready, and on fake time a whole test could
	// otherwise run before that.
	time.Sleep(5 * time.Second)
	return c
}

func (c *Cluster) start(options []func(i int, c *lockd.Config)) {
	c.t.Helper()
	var members []lockd.Member
	for _, n := range c.nodes {
		members = append(members, lockd.Member{Name: n.config.Name, Raft: n.config.ListenRaft})
	}
	for i, n := range c.nodes {
		if len(c.nodes) > 1 {
			n.config.InitialCluster = members
		}
		for _, f := range options {
			f(i, &n.config)
		}
	}
	c.t.Cleanup(c.close)
	for i := range c.nodes {
		c.Run(i)
	}
	c.WaitReady()
}

// reservePort listens on a free port, so that no other process takes it before the node starts. It
// also keeps a connection to the port open until the test ends, which prevents the system from
// reassigning the port while the node is down.
func (n *node) reservePort(t testing.TB) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	n.listeners[address] = l
	dialed, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(dialed.Close(), accepted.Close()) })
	return address
}

// listen implements Config.Listen. On the node's first start it returns the reserved listener.
func (n *node) listen(ctx context.Context, address string) (net.Listener, error) {
	n.mu.Lock()
	l := n.listeners[address]
	delete(n.listeners, address)
	n.mu.Unlock()
	if l != nil {
		return l, nil
	}
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Run starts node i, which must be down. Use WaitReady to wait until it is ready.
func (c *Cluster) Run(i int) {
	c.t.Helper()
	n := c.nodes[i]
	n.ready = make(chan lockd.Addresses, 1)
	config := n.config
	config.Ready = func(a lockd.Addresses) { n.ready <- a }
	n.server = Launch(c.t, config)
}

// WaitReady waits until all running nodes are ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	timeout := time.NewTimer(nodeTimeout)
	defer timeout.Stop()
	for _, n := range c.nodes {
		if n.server == nil {
			continue
		}
		select {
		case a := <-n.ready:
			n.ready <- a
		case <-n.server.done:
			c.t.Fatalf("node %s exited: %v", n.config.Name, n.server.err)
		case <-timeout.C:
			c.t.Fatalf("node %s is not ready after %v", n.config.Name, nodeTimeout)
		}
	}
}

// WaitUpgraded waits until every running node has applied the newest cluster version. A new cluster
// is ready before that, and records no accounts or break details in the meantime.
func (c *Cluster) WaitUpgraded() {
	c.t.Helper()
	const pollInterval = 5 * time.Millisecond
	deadline := time.Now().Add(nodeTimeout)
	for i := range c.nodes {
		for c.Running(i) {
			s, err := c.Server(i).Status(c.t.Context())
			if err == nil && s.ClusterVersion == locktable.MaxVersion {
				break
			}
			if time.Now().After(deadline) {
				c.t.Fatalf("node %s is at cluster version %d after %v: %v",
					c.Name(i), s.ClusterVersion, nodeTimeout, err)
			}
			time.Sleep(pollInterval)
		}
	}
}

// Stop shuts node i down gracefully.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	n := c.nodes[i]
	if err := n.server.Stop(); err != nil {
		c.t.Errorf("node %s: %v", n.config.Name, err)
	}
	n.server = nil
}

// Crash stops node i abruptly, as if its process had crashed.
func (c *Cluster) Crash(i int) {
	c.t.Helper()
	n := c.nodes[i]
	n.server.Crash()
	n.server = nil
}

// Name returns the name of node i.
func (c *Cluster) Name(i int) string { return c.nodes[i].config.Name }

// Running reports whether node i is running.
func (c *Cluster) Running(i int) bool { return c.nodes[i].server != nil }

// Addresses returns the listen addresses of node i, even if it is down.
func (c *Cluster) Addresses(i int) lockd.Addresses {
	n := c.nodes[i].config
	return lockd.Addresses{Client: n.ListenClient, Raft: n.ListenRaft, HTTP: n.ListenHTTP}
}

// Endpoints returns the client addresses of all nodes.
func (c *Cluster) Endpoints() []string {
	var endpoints []string
	for i := range c.nodes {
		endpoints = append(endpoints, c.Addresses(i).Client)
	}
	return endpoints
}

// Server returns the server of node i, or nil if the node is down.
func (c *Cluster) Server(i int) *lockd.Server {
	if !c.Running(i) {
		return nil
	}
	return c.nodes[i].server.Server
}

func (c *Cluster) close() {
	for i, n := range c.nodes {
		if n.server != nil {
			c.Stop(i)
		}
		for _, l := range n.listeners {
			_ = l.Close()
		}
	}
}
