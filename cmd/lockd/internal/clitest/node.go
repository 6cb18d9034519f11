package clitest

import (
	"context"
	"errors"
	"fmt"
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
