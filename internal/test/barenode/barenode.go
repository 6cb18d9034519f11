package barenode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Config describes a node's identity and network.
type Config struct {
	nodestore.IdentityConfig
	TokenFloor uint64
	ListenRaft string
	Listen     func(ctx context.Context, address string) (net.Listener, error)
	Dial       func(ctx context.Context, address string) (net.Conn, error)
}

func (c *Config) advertiseAddr(listenAddr net.Addr) string {
	for _, m := range c.Members {
		if m.Name == c.Name {
			return m.Raft
		}
	}
	return listenAddr.String()
}

// Node is a node that consists only of storage, the replicated state and Raft.
type Node struct {
	config    Config
	storage   nodestore.Store
	Store     checkpoint.Store
	State     *replica.Replica
	Bootstrap *bootstrap.Result
	Raft      *raft.Node
	stop      context.CancelFunc
	runErr    chan error
}

// Open loads or creates the node's identity and opens its state in storage.
func (n *Node) Open(c Config, storage nodestore.Store) (err error) {
	n.config, n.storage = c, storage
	id, err := nodestore.LoadOrCreateIdentity(storage, n.config.IdentityConfig)
	if err != nil {
		return err
	}
	if n.Store, err = storage.OpenCheckpoint(id, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	n.State, err = replica.Open(replica.Options{Store: n.Store, FlushInterval: 10 * time.Millisecond})
	n.Bootstrap = &bootstrap.Result{Identity: id}
	return err
}

// Start creates or joins the cluster, and then starts Raft.
func (n *Node) Start(ctx context.Context) (err error) {
	id := n.Bootstrap.Identity
	n.Bootstrap, err = bootstrap.Run(ctx, bootstrap.Options{
		Participant: bootstrap.NewParticipant(n.storage, &id, nil, nil),
		State:       n.State,
		Logger:      slog.New(slog.DiscardHandler),
		Transport:   tcp.Options{Dial: n.config.Dial},
		Listen:      n.config.Listen,
		ListenRaft:  n.config.ListenRaft,
		Advertise:   n.config.advertiseAddr,
		Client:      n.config.Name + ":7400",
		Finder:      bootstrap.NewFinder(n.config.IdentityConfig, nil),
		TokenFloor:  n.config.TokenFloor,
		OnWait:      func(error) {},
	})
	if err != nil {
		return err
	}
	n.Raft, err = raft.Start(raft.NodeOptions{
		Core:    raft.Options{ID: n.Bootstrap.Identity.Peer(), Seed: n.Bootstrap.Identity.Incarnation},
		Storage: n.Bootstrap.Log, Transport: n.Bootstrap.Transport, Machine: n.State,
	})
	if err != nil {
		return errors.Join(err, n.Bootstrap.Close())
	}
	var runCtx context.Context
	runCtx, n.stop = context.WithCancel(context.WithoutCancel(ctx))
	n.runErr = make(chan error, 1)
	go func() { n.runErr <- n.State.Run(runCtx) }()
	return nil
}

// Close stops the node and closes its storage. It also works if Start failed or was not called.
func (n *Node) Close(t testing.TB) {
	t.Helper()
	if n.Raft != nil {
		if err := n.Raft.Close(); err != nil {
			t.Errorf("%s: close Raft: %v", n.config.Name, err)
		}
		n.stop()
		if err := <-n.runErr; err != nil {
			t.Errorf("%s: run replica: %v", n.config.Name, err)
		}
	}
	if n.Store != nil {
		if err := n.Store.Close(); err != nil {
			t.Errorf("%s: close checkpoint store: %v", n.config.Name, err)
		}
	}
	if err := n.storage.Close(); err != nil {
		t.Errorf("%s: close node store: %v", n.config.Name, err)
	}
}

// Propose proposes cmd on each node in turn until a leader applies it, and returns the reply. The
// command may be applied more than once.
func Propose(t testing.TB, nodes []*Node, cmd locktable.Command) locktable.Reply {
	t.Helper()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		for _, n := range nodes {
			if n.Raft == nil {
				continue
			}
			result, err := n.Raft.Propose(t.Context(), raft.Proposal{Data: locktable.Encode(cmd)})
			if outcome, ok := result.Value.(*replica.Outcome); err == nil && ok {
				return outcome.Reply
			}
		}
		select {
		case <-ticker.C:
		case <-t.Context().Done():
			t.Fatal(context.Cause(t.Context()))
		}
	}
}

// Trio is a three-node cluster for a synctest bubble. Its in-memory disks survive node restarts.
type Trio struct {
	Net     *fakenet.Network
	Disks   [3]*nodestore.Memory
	Members []nodestore.Member
}

// NewTrio returns a Trio whose nodes are not started.
func NewTrio() *Trio {
	c := &Trio{Net: fakenet.New()}
	for i := range c.Disks {
		c.Disks[i] = &nodestore.Memory{}
		name := fmt.Sprintf("n%d", i+1)
		c.Members = append(c.Members, nodestore.Member{Name: name, Raft: name + ":7401"})
	}
	return c
}

// Config returns the configuration of node i.
func (c *Trio) Config(i int) Config {
	host := c.Net.Host(c.Members[i].Name)
	return Config{
		Name: c.Members[i].Name, ClusterName: "lockd", Members: c.Members,
		ListenRaft: c.Members[i].Raft, Dial: host.Dial, TokenFloor: 1 << 30,
		Listen: func(_ context.Context, address string) (net.Listener, error) { return host.Listen(address) },
	}
}

// StartNode opens node i and starts it in the background. The channel receives the result of
// Node.Start.
func (c *Trio) StartNode(ctx context.Context, t *testing.T, i int, options ...func(*Config)) (*Node, <-chan error) {
	t.Helper()
	config := c.Config(i)
	for _, f := range options {
		f(&config)
	}
	h, err := c.Disks[i].Open()
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{}
	if err := n.Open(config, h); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- n.Start(ctx) }()
	return n, done
}

// MustStart waits for the results of Trio.StartNode, and fails the test on an error.
func MustStart(t *testing.T, done ...<-chan error) {
	t.Helper()
	for _, d := range done {
		if err := <-d; err != nil {
			t.Fatal(err)
		}
	}
}

// CloseAll closes the given nodes.
func CloseAll(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		n.Close(t)
	}
}

// StartAll starts all three nodes and waits until they have formed a cluster.
func (c *Trio) StartAll(t *testing.T) []*Node {
	t.Helper()
	nodes := make([]*Node, 3)
	started := make([]<-chan error, 3)
	for i := range nodes {
		nodes[i], started[i] = c.StartNode(t.Context(), t, i)
	}
	MustStart(t, started...)
	return nodes
}

// OnDisk opens a single node that stores its data in dir and uses the loopback network. It does not
// start the node.
func OnDisk(t *testing.T, dir string) *Node {
	t.Helper()
	d, err := nodestore.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{}
	if err := n.Open(Config{
		Name: "n1", ClusterName: "lockd", ListenRaft: "127.0.0.1:0",
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Listen: func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		},
	}, d); err != nil {
		t.Fatal(err)
	}
	return n
}

// MustStart is like Start, but fails the test on an error. It returns the node.
func (n *Node) MustStart(t *testing.T) *Node {
	t.Helper()
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}
