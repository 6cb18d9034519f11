package acceptance

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// leading returns the place of the node that leads.
func leading(t *testing.T, c *testcluster.Cluster) int {
	t.Helper()
	for i := range c.Endpoints() {
		if s, err := c.Server(i).Status(t.Context()); err == nil && s.Role == "leader" {
			return i
		}
	}
	t.Fatal("nobody leads")
	return 0
}

// reaching returns a client that reaches one node only.
func reaching(t *testing.T, c *testcluster.Cluster, node int) *client.Client {
	t.Helper()
	for i := range c.Endpoints() {
		if i != node {
			c.Net.Cut("app", c.Name(i))
		}
	}
	return dialFrom(t, c, "app", 15*time.Second, func(cfg *client.Config) { cfg.Endpoints = []string{c.Addresses(node).Client} })
}

// TestFullLeaderServesFollowers lets clients take all the places of the leader while a follower is down. It comes back, and serves clients of
// its own through the leader.
func TestFullLeaderServesFollowers(t *testing.T) {
	const most = 8
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, func(_ int, c *lockd.Config) { c.Limits.Connections = most })
		leader := leading(t, c)
		follower := (leader + 1) % 3
		c.Crash(follower)
		hello := &wire.Hello{Magic: wire.Magic, VersionMin: 1, VersionMax: 1, Role: wire.RoleClient, Agent: "test/1"}
		for i := range 2 * most {
			conn, err := c.Net.Host(fmt.Sprint("client", i)).Dial(t.Context(), c.Addresses(leader).Client)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			if w := frames.NewWriter(conn); w.Write(hello) != nil || w.Flush() != nil {
				t.Fatal("Hello cannot be sent")
			}
		}
		synctest.Wait()
		c.Run(follower)
		c.WaitReady()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		l, err := reaching(t, c, follower).Lock(ctx, "a")
		if err != nil {
			t.Fatalf("over a follower of a leader that is full: %v", err)
		}
		unlock(t, l)
	})
}
