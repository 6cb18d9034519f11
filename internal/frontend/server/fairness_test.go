package server_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// proposalIndex returns the number of commands that the leader received before the first command
// that contains name. It uses the recorded proposals, because the fake log may reorder them.
func (cluster *testCluster) proposalIndex(name string) int {
	return withLock(cluster, func() int {
		return slices.IndexFunc(cluster.nodes[0].proposals, func(data []byte) bool {
			return bytes.Contains(data, []byte(name))
		})
	})
}

// commandsAhead sends an Acquire while commits are blocked, and then unblocks them. It returns the
// number of other commands that the leader received before that Acquire.
func (cluster *testCluster) commandsAhead(lightClient *testClient, ref wire.Ref) int {
	cluster.t.Helper()
	synctest.Wait()
	committed := withLock(cluster, func() int { return len(cluster.entries) })
	lightClient.send(lightClient.newAcquire(ref, 1, 0, "light"))
	synctest.Wait()
	cluster.update(func() { cluster.nodes[0].blockCommits = false })
	if o := lightClient.expectReply(); o.Code != wire.Granted {
		cluster.t.Errorf("got %+v, want Granted", o)
	}
	return cluster.proposalIndex("light") - committed
}

// TestConnectionsAreScheduledFairly checks that only a small part of one connection's backlog is
// proposed before a command from another connection.
func TestConnectionsAreScheduledFairly(t *testing.T) {
	tier.Full(t)
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				greedy, lightClient := cluster.connect(node), cluster.connect(node)
				ref, other := greedy.openSession(1), lightClient.openSession(2)
				cluster.update(func() { cluster.nodes[0].blockCommits = true })
				const backlog = 1000
				for i := range uint64(backlog) {
					m := greedy.newAcquire(ref, i+1, 0, fmt.Sprint("greedy", i))
					m.Value = make([]byte, 60<<10)
					greedy.send(m)
				}
				if ahead := cluster.commandsAhead(lightClient, other); ahead < 0 || ahead > backlog/5 {
					t.Errorf("%d of %d backlogged commands went first, want at most 20%%", ahead, backlog)
				}
				for range backlog {
					if r := expect[*wire.Reply](greedy); r.Outcome.Code != wire.Granted {
						t.Fatalf("got %+v, want Granted", r)
					}
				}
			})
		})
	}
}

// TestPipelinersDelayLightClientByOneWindow checks that few small commands are ahead of a light
// client, and that the keepalives of a connection overtake its backlog.
func TestPipelinersDelayLightClientByOneWindow(t *testing.T) {
	for _, test := range []struct{ heavyNode, lightNode int }{{0, 0}, {1, 1}, {0, 1}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const connections, perConnection, window, bypassing = 4, 300, 64, 16
				cluster := newTestCluster(t, 2)
				var heavy []*testClient
				var refs []wire.Ref
				for i := range byte(connections) {
					heavy = append(heavy, cluster.connect(test.heavyNode))
					refs = append(refs, heavy[i].openSession(i+1))
				}
				lightClient := cluster.connect(test.lightNode)
				lightRef := lightClient.openSession(99)
				cluster.update(func() { cluster.nodes[0].blockCommits = true })
				for i, c := range heavy {
					for n := range uint64(perConnection) {
						c.send(c.newAcquire(refs[i], n+1, 0, fmt.Sprint("heavy", i, "/", n)))
					}
					synctest.Wait()
					c.send(&wire.KeepAlive{Session: refs[i], Number: 1})
					expect[*wire.KeepAliveResponse](c)
				}
				want := window + connections*bypassing
				if ahead := cluster.commandsAhead(lightClient, lightRef); ahead < 0 || ahead > want {
					t.Errorf("%d commands went first, want at most %d", ahead, want)
				}
				for _, c := range heavy {
					for range perConnection {
						if r := expect[*wire.Reply](c); r.Outcome.Code != wire.Granted {
							t.Fatalf("got %+v, want Granted", r)
						}
					}
				}
			})
		})
	}
}

// TestIdentitiesAreScheduledFairly checks that an identity cannot increase its share by opening
// more connections.
func TestIdentitiesAreScheduledFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rules := "identities: { greedy: { credentials: ['" + hashOf("greedy") + "'], may: { hold: g } } }\n" +
			"anonymous: { may: { hold: l } }"
		cluster := newQuotaCluster(t, rules)
		const connections, perConnection = 20, 50
		lightClient := cluster.connect(0)
		other := lightClient.openPrivateSession(99)
		var greedy []*testClient
		var refs []wire.Ref
		for i := range byte(connections) {
			greedy = append(greedy, cluster.connectToNodeAs(0, "greedy"))
			refs = append(refs, greedy[i].openPrivateSession(i+1))
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		for i, c := range greedy {
			for n := range uint64(perConnection) {
				m := c.newAcquire(refs[i], n+1, 0, fmt.Sprint("greedy", i, "/", n))
				m.Value = make([]byte, 60<<10)
				c.send(m)
			}
		}
		// Only the 2 MiB that are already in flight may go first.
		if ahead := cluster.commandsAhead(lightClient, other); ahead < 0 || ahead > 40 {
			t.Errorf("%d of %d backlogged commands went first, want at most 40", ahead, connections*perConnection)
		}
	})
}

// TestQueuedCommandsFail checks that commands in the fair queue fail, rather than hang, when there
// is no leader and when the node stops.
func TestQueuedCommandsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.setLeader(-1)
		sendBacklog := func(first uint64) {
			for i := range uint64(200) {
				m := c.newAcquire(ref, first+i, 0, fmt.Sprint("a", i))
				m.Value = make([]byte, 60<<10)
				c.send(m)
			}
		}
		sendBacklog(1)
		start := time.Now()
		for range 200 {
			if f := expect[*wire.Failure](c); f.Code != wire.NoLeader || !f.NoEffect {
				t.Fatalf("got %+v, want NoLeader with NoEffect set", f)
			}
		}
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("last command failed after %v, want at most 3s", took)
		}
		sendBacklog(201)
		synctest.Wait()
		go func() { _ = cluster.nodes[1].stop() }()
		for c.read() != nil { // drain until the server closes the connection
		}
	})
}
