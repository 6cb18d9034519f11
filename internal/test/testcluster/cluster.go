package testcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// Cluster is a set of nodes that run in the test process. It is not safe for concurrent use.
type Cluster struct {
	// Net is the in-memory network of a cluster in a bubble, and nil otherwise.
	Net *fakenet.Network
	// Nodes lists the nodes in the order in which they were added.
	Nodes []*Node

	t testing.TB
}

// Start runs n nodes on loopback and waits until all are ready. Each option can modify the
// configuration of each node.
func Start(t testing.TB, n int, options ...func(i int, c *lockd.Config)) *Cluster {
	t.Helper()
	tier.NotQuick(t)
	c := &Cluster{t: t}
	for range n {
		var p ports
		config := lockd.Config{
			DataDir: filepath.Join(t.TempDir(), "data"), Listen: p.listen,
			ListenClient: p.reserve(t), ListenRaft: p.reserve(t), ListenHTTP: p.reserve(t),
		}
		if runtime.GOOS == "windows" { // data directories are not supported
			config.DataDir = ""
			config.Memory = true
			config.Disk = &lockd.MemoryDisk{}
		}
		c.add(config)
	}
	c.start(options)
	return c
}

// NewBubble returns a cluster without nodes for a testing/synctest bubble. Its network is in
// memory. The caller must stop or crash the nodes that it adds.
func NewBubble(t testing.TB) *Cluster { return &Cluster{t: t, Net: fakenet.New()} }

// Add adds a node on a host of the in-memory network, and does not start it. The nodes are named
// n1, n2 and so on. Their disks are in memory and survive restarts.
func (c *Cluster) Add(host string) *Node {
	config := HostConfig(c.Net, host)
	config.Memory, config.Disk = true, &lockd.MemoryDisk{}
	// Set the first fencing token explicitly. Tokens are normally derived from the clock, but a
	// bubble's clock starts in the year 2000, which is too early.
	config.TokenFloor = 1 << 30
	return c.add(config)
}

func (c *Cluster) add(config lockd.Config) *Node {
	config.Name = fmt.Sprint("n", len(c.Nodes)+1)
	if os.Getenv("LOCKD_LOG") != "" {
		config.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("me", config.Name)
	}
	n := &Node{Config: config, t: c.t}
	c.Nodes = append(c.Nodes, n)
	return n
}

// StartBubble is like Start, but for a testing/synctest bubble. Node i runs on the host Name(i) of
// the in-memory network. Clients dial with Net.Host(name).Dial, using any other name.
func StartBubble(t testing.TB, n int, options ...func(i int, c *lockd.Config)) *Cluster {
	t.Helper()
	c := NewBubble(t)
	for i := range n {
		c.Add(fmt.Sprint("n", i+1))
	}
	c.start(options)
	// Let the periodic tasks, such as autopilot and the distance measurement, run first. On fake
	// time, a whole test could otherwise end before that.
	time.Sleep(5 * time.Second)
	return c
}

func (c *Cluster) start(options []func(i int, c *lockd.Config)) {
	c.t.Helper()
	var members []lockd.Member
	for _, n := range c.Nodes {
		members = append(members, lockd.Member{Name: n.Config.Name, Raft: n.Config.ListenRaft})
	}
	for i, n := range c.Nodes {
		if len(c.Nodes) > 1 {
			n.Config.InitialCluster = members
		}
		for _, f := range options {
			f(i, &n.Config)
		}
	}
	c.t.Cleanup(func() {
		for _, n := range c.Nodes {
			n.Stop()
		}
	})
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady()
}

// ports holds the reserved listeners of a node, by address, until its first start.
type ports struct{ listeners sync.Map }

// reserve listens on a free port, so that no other process takes it before the node starts. It also
// keeps a connection to the port open until the test ends, which prevents the system from
// reassigning the port while the node is down.
func (p *ports) reserve(t testing.TB) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	p.listeners.Store(address, l)
	dialed, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(dialed.Close(), accepted.Close(), l.Close()) })
	return address
}

// listen implements Config.Listen. On the node's first start it returns the reserved listener.
func (p *ports) listen(ctx context.Context, address string) (net.Listener, error) {
	reserved, _ := p.listeners.LoadAndDelete(address)
	if l, ok := reserved.(net.Listener); ok {
		return l, nil
	}
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Run starts node i, which must be down. Use WaitReady to wait until it is ready.
func (c *Cluster) Run(i int) { c.Nodes[i].Start() }

// WaitReady waits until all running nodes are ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	for i, n := range c.Nodes {
		if c.Running(i) {
			n.WaitReady()
		}
	}
}

// Stop shuts node i down gracefully.
func (c *Cluster) Stop(i int) { c.Nodes[i].Stop() }

// Crash stops node i abruptly, as if its process had crashed.
func (c *Cluster) Crash(i int) { c.Nodes[i].Crash() }

// CrashAll crashes all nodes concurrently.
func (c *Cluster) CrashAll() {
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(n.Crash)
	}
	wg.Wait()
}

// Isolate cuts the links between a host of the in-memory network and all nodes on other hosts.
func (c *Cluster) Isolate(host string) { c.changeLinks(host, c.Net.Cut) }

// Reconnect reverses Isolate.
func (c *Cluster) Reconnect(host string) { c.changeLinks(host, c.Net.Heal) }

func (c *Cluster) changeLinks(host string, change func(a, b string)) {
	for _, n := range c.Nodes {
		if other, _, _ := net.SplitHostPort(n.Config.ListenClient); other != host {
			change(host, other)
		}
	}
}

// Leader returns the index and term of the leader with the highest term. The index is -1 if there
// is no leader.
func (c *Cluster) Leader() (index int, term uint64) {
	index = -1
	for i, n := range c.Nodes {
		if !c.Running(i) {
			continue
		}
		if s, err := n.Status(c.t.Context()); err == nil && s.Role == "leader" && s.Term > term {
			index, term = i, s.Term
		}
	}
	return index, term
}

// MustLeader returns the index of the leader. It fails the test if there is no leader.
func (c *Cluster) MustLeader() int {
	c.t.Helper()
	i, _ := c.Leader()
	if i < 0 {
		c.t.Fatal("the cluster has no leader")
	}
	return i
}

// Name returns the name of node i.
func (c *Cluster) Name(i int) string { return c.Nodes[i].Config.Name }

// Running reports whether node i is running.
func (c *Cluster) Running(i int) bool { return c.Nodes[i].run != nil }

// Addresses returns the listen addresses of node i, even if it is down.
func (c *Cluster) Addresses(i int) lockd.Addresses {
	n := &c.Nodes[i].Config
	return lockd.Addresses{Client: n.ListenClient, Raft: n.ListenRaft, HTTP: n.ListenHTTP}
}

// Endpoints returns the client addresses of all nodes.
func (c *Cluster) Endpoints() []string {
	var endpoints []string
	for i := range c.Nodes {
		endpoints = append(endpoints, c.Addresses(i).Client)
	}
	return endpoints
}

// Setenv makes client.ConfigFromEnv select this cluster, without TLS or a credential, until the
// test ends.
func (c *Cluster) Setenv() {
	c.t.Setenv("LOCKD_ENDPOINTS", strings.Join(c.Endpoints(), ","))
	for _, name := range []string{"TLS", "CACERT", "CERT", "KEY", "CREDENTIAL_FILE"} {
		c.t.Setenv("LOCKD_"+name, "")
	}
}

// Server returns the server of node i, or nil if the node is down.
func (c *Cluster) Server(i int) *lockd.Server {
	if !c.Running(i) {
		return nil
	}
	return c.Nodes[i].Server
}
