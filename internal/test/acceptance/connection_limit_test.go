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

// dialOnly returns a client that can reach only the given node.
func dialOnly(t *testing.T, c *testcluster.Cluster, node int) *client.Client {
	t.Helper()
	c.Isolate("app")
	c.Net.Heal("app", c.Name(node))
	return dialFrom(t, c, "app", 15*time.Second,
		func(cfg *client.Config) { cfg.Endpoints = []string{c.Addresses(node).Client} })
}

// TestLeaderAtConnectionLimitServesFollowers exhausts the leader's client connection limit while a
// follower is down. After a restart, the follower must still be able to forward requests to the
// leader.
func TestLeaderAtConnectionLimitServesFollowers(t *testing.T) {
	const maxConns = 8
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, func(_ int, c *lockd.Config) { c.Limits.Connections = maxConns })
		leader := c.MustLeader()
		follower := (leader + 1) % 3
		c.Crash(follower)
		hello := &wire.Hello{Magic: wire.Magic, MinVersion: 1, MaxVersion: 1, Role: wire.RoleClient, Agent: "test/1"}
		for i := range 2 * maxConns {
			conn, err := c.Net.Host(fmt.Sprint("client", i)).Dial(t.Context(), c.Addresses(leader).Client)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			if w := frames.NewWriter(conn); w.Write(hello) != nil || w.Flush() != nil {
				t.Fatal("failed to send Hello")
			}
		}
		synctest.Wait()
		c.Run(follower)
		c.WaitReady()
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		defer cancel()
		l, err := dialOnly(t, c, follower).Lock(ctx, "a")
		if err != nil {
			t.Fatalf("lock via a follower while the leader is at its connection limit: %v", err)
		}
		mustUnlock(t, l)
	})
}
