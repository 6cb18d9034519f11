package clitest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// StartServer starts a single in-memory node and returns its client address.
func StartServer(t *testing.T, options ...func(i int, c *lockd.Config)) string {
	t.Helper()
	node := StartCluster(t, 1, append(options, func(_ int, c *lockd.Config) {
		c.DataDir = ""
		c.Memory = true
	})...)
	return node.Addresses(0).Client
}

// StartServerAndClient is like StartServer, but also returns a client.
func StartServerAndClient(t *testing.T) (endpoint string, c *client.Client) {
	t.Helper()
	endpoint = StartServer(t)
	return endpoint, NewClient(t, endpoint)
}

// StartCluster is like [testcluster.Start], but also waits for the latest cluster version. Before
// that, the nodes reject some requests and the status commands report a pending upgrade.
func StartCluster(t *testing.T, n int, options ...func(i int, c *lockd.Config)) *testcluster.Cluster {
	t.Helper()
	c := testcluster.Start(t, n, options...)
	return c
}

// NewClient returns a client with the identity "the-test". It is closed when the test ends.
func NewClient(t *testing.T, endpoint string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, Identity: "the-test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			t.Log(err) // the test may have stopped the server
		}
	})
	return c
}

// MustLock acquires a lock without waiting, or fails the test.
func MustLock(t *testing.T, c *client.Client, name string, options ...client.Option) *client.Lock {
	t.Helper()
	l, err := c.TryLock(t.Context(), name, options...)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// LockCounts returns the number of waiters and holders of a lock.
func LockCounts(t *testing.T, c *client.Client, name string) (waiters, holders int) {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if errors.Is(err, client.ErrNotFound) {
		return 0, 0
	}
	if err != nil {
		t.Fatal(err)
	}
	return info.Waiting, info.Held
}

// BreakHolder breaks the first hold of a lock.
func BreakHolder(t *testing.T, c *client.Client, name string, o client.BreakOptions) {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if err != nil || len(info.Holders) == 0 {
		t.Fatalf("Get(%q) = %+v, %v; want a holder", name, info, err)
	}
	if err := c.Break(t.Context(), name, info.Holders[0].Token, o); err != nil {
		t.Fatal(err)
	}
}

// IdentityYAML returns the access rules entry for an identity whose credential is its name.
func IdentityYAML(name, grants string) string {
	return fmt.Sprintf("  '%s': { credentials: ['%v'], may: { %s } }\n",
		strings.ReplaceAll(name, " ", "_"), access.HashOf([]byte(name)), grants)
}

// LoopbackNet reserves a /24 network in 127.0.0.0/8 and returns its first three octets. The
// reservation is a listener on a fixed port. It excludes other callers of this function, but not
// unrelated programs.
func LoopbackNet(t *testing.T) string {
	t.Helper()
	const maxAttempts = 100
	var err error
	for range maxAttempts {
		prefix := fmt.Sprintf("127.%d.%d", 1+rand.IntN(254), rand.IntN(256))
		var l net.Listener
		if l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", prefix+".1:7398"); err == nil {
			t.Cleanup(func() { _ = l.Close() })
			return prefix
		}
	}
	t.Fatal(err)
	return ""
}

// StartWaitingNode starts a node that waits forever for the other members of its initial cluster.
func StartWaitingNode(t *testing.T) lockd.Addresses {
	t.Helper()
	server, err := lockd.New(lockd.Config{
		Name:         "n1",
		Memory:       true,
		ListenClient: "127.0.0.1:0",
		ListenRaft:   "127.0.0.1:0",
		ListenHTTP:   "127.0.0.1:0",
		ListenGossip: lockd.Off,
		InitialCluster: []lockd.Member{
			{Name: "n1", Raft: "127.0.0.1:1"},
			{Name: "n2", Raft: "127.0.0.1:2"},
			{Name: "n3", Raft: "127.0.0.1:3"},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	runErr := make(chan error)
	go func() { runErr <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
	})
	WaitFor(t, "the node to wait for its peers", func() bool {
		s, err := server.Status(ctx)
		return err == nil && s.Waits != "" // Waits describes what the node is waiting for
	})
	return server.Addresses()
}
