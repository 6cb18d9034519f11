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
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Config says which node to run.
type Config struct {
	nodestore.Wanted
	TokenFloor uint64
	ListenRaft string
	Listen     func(ctx context.Context, address string) (net.Listener, error)
	Dial       func(ctx context.Context, address string) (net.Conn, error)
}

func (c *Config) advertise(listens net.Addr) string {
	for _, m := range c.Members {
		if m.Name == c.Name {
			return m.Raft
		}
	}
	return listens.String()
}

// Node is a node without its service: a home, its state, and raft.
type Node struct {
	config  Config
	home    nodestore.Store
	Store   checkpoint.Store
	State   *replica.Replica
	Founded *bootstrap.Result
	Raft    *raft.Node
	stop    context.CancelFunc
	ran     chan error
}

// Open opens the home.
func (b *Node) Open(c Config, h nodestore.Store) (err error) {
	b.config, b.home = c, h
	id, err := nodestore.Identify(h, b.config.Wanted)
	if err != nil {
		return err
	}
	if b.Store, err = h.OpenCheckpoint(id, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	b.State, err = replica.Open(replica.Options{Store: b.Store, FlushEvery: 10 * time.Millisecond})
	b.Founded = &bootstrap.Result{Identity: id}
	return err
}

// Start brings the node into its cluster.
func (b *Node) Start(ctx context.Context) (err error) {
	id := b.Founded.Identity
	b.Founded, err = bootstrap.Run(ctx, bootstrap.Options{
		Participant: bootstrap.NewParticipant(b.home, &id, nil, nil), State: b.State, Logger: slog.New(slog.DiscardHandler), Transport: tcp.Options{Dial: b.config.Dial},
		Listen: b.config.Listen, ListenRaft: b.config.ListenRaft, Advertise: b.config.advertise, Client: b.config.Name + ":7400",
		Finder: bootstrap.NewFinder(b.config.Wanted, nil), TokenFloor: b.config.TokenFloor, Waits: func(error) {},
	})
	if err != nil {
		return err
	}
	b.Raft, err = raft.Start(raft.NodeOptions{
		Core:    raft.Options{ID: b.Founded.Identity.Peer(), Seed: b.Founded.Identity.Incarnation},
		Storage: b.Founded.Log, Transport: b.Founded.Transport, Machine: b.State,
	})
	if err != nil {
		return errors.Join(err, b.Founded.Close())
	}
	var running context.Context
	running, b.stop = context.WithCancel(context.WithoutCancel(ctx))
	b.ran = make(chan error, 1)
	go func() { b.ran <- b.State.Run(running) }()
	return nil
}

// Close ends what there is of it.
func (b *Node) Close(t testing.TB) {
	t.Helper()
	if b.Raft != nil {
		if err := b.Raft.Close(); err != nil {
			t.Errorf("close %s: %v", b.config.Name, err)
		}
		b.stop()
		if err := <-b.ran; err != nil {
			t.Errorf("state of %s: %v", b.config.Name, err)
		}
	}
	if b.Store != nil {
		if err := b.Store.Close(); err != nil {
			t.Errorf("close the store of %s: %v", b.config.Name, err)
		}
	}
	if err := b.home.Close(); err != nil {
		t.Errorf("leave the home of %s: %v", b.config.Name, err)
	}
}

// Do proposes a command where there is a leader, until it is answered. The commands of the tests may be repeated.
func Do(t testing.TB, nodes []*Node, cmd locktable.Command) locktable.Reply {
	t.Helper()
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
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
		case <-pause.C:
		case <-t.Context().Done():
			t.Fatal(context.Cause(t.Context()))
		}
	}
}

// Trio is three nodes in a bubble, with disks that outlive them.
type Trio struct {
	Net   *fakenet.Network
	Homes [3]*nodestore.Memory
	List  []nodestore.Member
}

// NewTrio returns three nodes that have not been started.
func NewTrio() *Trio {
	c := &Trio{Net: fakenet.New()}
	for i := range c.Homes {
		c.Homes[i] = &nodestore.Memory{}
		name := fmt.Sprintf("n%d", i+1)
		c.List = append(c.List, nodestore.Member{Name: name, Raft: name + ":7401"})
	}
	return c
}

// Config returns that of a node.
func (c *Trio) Config(i int) Config {
	host := c.Net.Host(c.List[i].Name)
	return Config{
		Wanted:     nodestore.Wanted{Name: c.List[i].Name, ClusterName: "lockd", Members: c.List},
		ListenRaft: c.List[i].Raft, Dial: host.Dial, TokenFloor: 1 << 30,
		Listen: func(_ context.Context, address string) (net.Listener, error) { return host.Listen(address) },
	}
}

// Node starts a node and returns at once; what becomes of it comes later.
func (c *Trio) Node(ctx context.Context, t *testing.T, i int, change ...func(*Config)) (*Node, <-chan error) {
	t.Helper()
	config := c.Config(i)
	for _, f := range change {
		f(&config)
	}
	h, err := c.Homes[i].Open()
	if err != nil {
		t.Fatal(err)
	}
	b := &Node{}
	if err := b.Open(config, h); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- b.Start(ctx) }()
	return b, done
}

// MustStart waits until nodes have started.
func MustStart(t *testing.T, done ...<-chan error) {
	t.Helper()
	for _, d := range done {
		if err := <-d; err != nil {
			t.Fatal(err)
		}
	}
}

// CloseAll closes nodes.
func CloseAll(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		n.Close(t)
	}
}

// Found starts a whole cluster.
func (c *Trio) Found(t *testing.T) []*Node {
	t.Helper()
	nodes := make([]*Node, 3)
	started := make([]<-chan error, 3)
	for i := range nodes {
		nodes[i], started[i] = c.Node(t.Context(), t, i)
	}
	MustStart(t, started...)
	return nodes
}

// OnDisk is a cluster of one node on a real disk, with all it needs of the system on loopback.
func OnDisk(t *testing.T, dir string) *Node {
	t.Helper()
	d, err := nodestore.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	b := &Node{}
	if err := b.Open(Config{
		Wanted: nodestore.Wanted{Name: "n1", ClusterName: "lockd"}, ListenRaft: "127.0.0.1:0",
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Listen: func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		},
	}, d); err != nil {
		t.Fatal(err)
	}
	return b
}

// MustStart is Start for a node that must be able to.
func (b *Node) MustStart(t *testing.T) *Node {
	t.Helper()
	if err := b.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return b
}
