package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// TestEventsPrecedeKeepAliveResponse checks that a node responds to a keepalive only after it has
// applied the read index and sent all of the session's events up to that index.
func TestEventsPrecedeKeepAliveResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, other := cluster.connect(1), cluster.connect(0)
		ref, otherRef := c.openSession(1), other.openSession(2)
		grant := other.call(other.newAcquire(otherRef, 1, 0, "a"), wire.Granted)
		c.call(c.newAcquire(ref, 1, wire.Forever, "a"), wire.Queued)

		cluster.update(func() { cluster.nodes[1].paused = true })
		other.call(other.newRelease(otherRef, 2, "a", grant.Token), wire.OK) // grants the lock to c
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		c.expectNoMessage(time.Second)
		cluster.update(func() { cluster.nodes[1].paused = false })
		event := expect[*wire.WaitOver](c)
		if event.Session != ref || event.Seq != 1 || event.Outcome.Code != wire.Granted ||
			event.Outcome.Token <= grant.Token {
			t.Errorf("got %+v, want the grant of request 1", event)
		}
		a := expect[*wire.KeepAliveResponse](c)
		if a.Session != ref || a.Number != 1 || a.Result != wire.Renewed || a.Index < event.Index {
			t.Errorf("got %+v, want Renewed at or after the index of the grant", a)
		}
	})
}

// TestEventsGoToSubscribedConnections checks that a connection receives a session's events if and
// only if it has used the session in an Open, a KeepAlive or a command.
func TestEventsGoToSubscribedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		viaOpen, viaKeepAlive := cluster.connect(0), cluster.connect(1)
		viaCommand, unrelated := cluster.connect(1), cluster.connect(1)
		ref := viaOpen.openSession(1)
		viaKeepAlive.send(&wire.KeepAlive{Session: ref, Number: 1})
		expect[*wire.KeepAliveResponse](viaKeepAlive)
		viaCommand.call(viaCommand.newAcquire(ref, 1, 0, "a"), wire.Granted)
		cluster.expireSessions(ref)
		for i, c := range []*testClient{viaOpen, viaKeepAlive, viaCommand} {
			if e := expect[*wire.SessionEnded](c); e.Session != ref || e.EndReason != 3 || e.Index == 0 {
				t.Errorf("connection %d: got %+v, want the session's expiry", i, e)
			}
		}
		unrelated.expectNoMessage(time.Second)
	})
}

// TestNoEventIsMissed checks that a connection subscribes before its command is submitted. This
// matters because the leader can grant a queued request before the client's node has applied that
// request.
func TestNoEventIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, other := cluster.connect(1), cluster.connect(0)
		ref, otherRef := c.openSession(1), other.openSession(2)
		grant := other.call(other.newAcquire(otherRef, 1, 0, "a"), wire.Granted)
		cluster.update(func() { cluster.nodes[1].paused = true })
		c.call(c.newAcquire(ref, 1, wire.Forever, "a"), wire.Queued)
		other.call(other.newRelease(otherRef, 2, "a", grant.Token), wire.OK)
		cluster.update(func() { cluster.nodes[1].paused = false })
		if event := expect[*wire.WaitOver](c); event.Outcome.Code != wire.Granted || event.Seq != 1 {
			t.Errorf("got %+v, want the grant of request 1", event)
		}
		// A retry on another connection returns the outcome of the wait.
		second := cluster.connect(0)
		m := second.newAcquire(ref, 1, wire.Forever, "a")
		second.call(m, wire.Granted)
	})
}

// TestEventsOvertakeQueuedResponses checks that keepalive responses and events are written before
// queued responses to requests.
func TestEventsOvertakeQueuedResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		m := c.newAcquire(ref, 1, 0, "a")
		m.Value = make([]byte, 60<<10)
		c.call(m, wire.Granted)
		cluster.update(func() { cluster.nodes[0].ignoreKeepAlives = true })
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		synctest.Wait()
		const numRequests = 8
		for range numRequests {
			c.send(&wire.Get{ID: c.nextID(), Stale: true, Name: "a", MaxEntries: 1})
		}
		// One response is in the network, one is being written, and the rest are queued.
		synctest.Wait()
		cluster.nodes[0].confirmKeepAlives(cluster.leaderBatches()[0])
		synctest.Wait()
		cluster.expireSessions(ref)
		synctest.Wait()
		var got []string
		for range numRequests + 2 {
			got = append(got, c.read().Type().String())
		}
		i := slices.Index(got, "KeepAliveResponse")
		if i < 0 || i > 2 || got[i+1] != "SessionEnded" {
			t.Errorf("got messages %v, want KeepAliveResponse among the first three, followed by SessionEnded", got)
		}
	})
}

// TestSnapshotClosesSubscribedConnections checks that a client that may have missed events is
// disconnected, and that clients without subscriptions are not.
func TestSnapshotClosesSubscribedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, sessionless, other := cluster.connect(1), cluster.connect(1), cluster.connect(0)
		ref, otherRef := c.openSession(1), other.openSession(2)
		grant := other.call(other.newAcquire(otherRef, 1, 0, "a"), wire.Granted)
		c.call(c.newAcquire(ref, 1, wire.Forever, "a"), wire.Queued)
		cluster.update(func() { cluster.nodes[1].paused = true })
		other.call(other.newRelease(otherRef, 2, "a", grant.Token), wire.OK)
		cluster.nodes[1].installSnapshot(cluster.nodes[0])
		c.expectGoodbye(wire.OutOfSync)

		c = cluster.connect(1)
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		if a := expect[*wire.KeepAliveResponse](c); a.Result != wire.Renewed {
			t.Errorf("got %+v, want Renewed", a)
		}
		cluster.update(func() { cluster.nodes[1].paused = false })
		c.call(c.newAcquire(ref, 1, wire.Forever, "a"), wire.Granted)
		sessionless.send(&wire.Get{ID: sessionless.nextID(), Name: "a", MaxEntries: 1})
		if r := expect[*wire.LockReply](sessionless); !r.Found || r.Lock.HolderCount != 1 {
			t.Errorf("got %+v, want the lock with 1 holder", r)
		}
	})
}

func TestLeaderChangeIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		cluster.setLeader(-1)
		if m, ok := c.read().(*wire.Nodes); !ok || m.Leader != 0 || len(m.Nodes) != 3 {
			t.Errorf("got %+v, want 3 nodes and no leader", m)
		}
		cluster.setLeader(1)
		if m, ok := c.read().(*wire.Nodes); !ok || m.Leader != 2 {
			t.Errorf("got %+v, want leader 2", m)
		}
		cluster.nodes[1].srv.Announce()
		if m, ok := c.read().(*wire.Nodes); !ok || m.Leader != 2 {
			t.Errorf("got %+v, want leader 2", m)
		}
	})
}

// TestDrain checks that Drain completes the requests in flight, rejects new ones, and then sends a
// Goodbye.
func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c, idle := cluster.connect(0), cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		m := c.newAcquire(ref, 1, 0, "a")
		c.send(m)
		synctest.Wait()
		drained := make(chan error)
		go func() { drained <- cluster.nodes[0].srv.Drain(t.Context()) }()
		synctest.Wait()
		rejected := c.newAcquire(ref, 2, 0, "b")
		c.send(rejected)
		if f := c.expectFailure(); f.Code != wire.ShuttingDown || !f.NoEffect || f.Text == "" {
			t.Errorf("got %+v, want ShuttingDown with NoEffect set", f)
		}
		if _, err := cluster.net.Host("client").Dial(t.Context(), nodeAddress(0)); err == nil {
			t.Error("draining server accepted a new connection")
		}
		idle.expectNoMessage(time.Second)
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		c.lastID = m.ID
		if o := c.expectReply(); o.Code != wire.Granted {
			t.Errorf("got %+v, want Granted", o)
		}
		c.expectGoodbye(wire.ShuttingDown)
		idle.expectGoodbye(wire.ShuttingDown)
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

// TestDrainCompletesForwardedCommands checks that Drain also waits for commands from other nodes.
func TestDrainCompletesForwardedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connectPeer()
		open := func(batch uint64) *wire.Forward {
			return &wire.Forward{
				Batch: batch,
				Commands: []wire.Command{
					{Data: locktable.Encode(&locktable.Open{ID: session.ID{1}, TTL: time.Second})},
				},
			}
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		c.send(open(1))
		synctest.Wait()
		drained := make(chan error, 1)
		go func() { drained <- cluster.nodes[0].srv.Drain(t.Context()) }()
		synctest.Wait()
		c.send(open(2))
		if m := expect[*wire.Forwarded](c); m.Batch != 2 || m.Results[0].Outcome.Code != wire.ShuttingDown ||
			!m.Results[0].NoEffect {
			t.Errorf("got %+v, want ShuttingDown with NoEffect set for batch 2", m)
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		if m := expect[*wire.Forwarded](c); m.Batch != 1 || m.Results[0].Outcome.Code != wire.OK {
			t.Errorf("got %+v, want OK for batch 1", m)
		}
		c.expectGoodbye(wire.ShuttingDown)
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

// TestDrainTimeout checks that a stuck command delays the Goodbye only until the context is done.
func TestDrainTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		c.send(c.newAcquire(ref, 1, 0, "a"))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := cluster.nodes[0].srv.Drain(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Drain returned %v, want context.DeadlineExceeded", err)
		}
		c.expectGoodbye(wire.ShuttingDown)
	})
}

// TestStopLeavesNoGoroutines stops servers that have requests in flight and a connection without a
// Hello. The synctest bubble detects leaked goroutines.
func TestStopLeavesNoGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, noHelloClient := cluster.connect(1), cluster.dial(1)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		c.send(c.newAcquire(ref, 1, 0, "a"), &wire.KeepAlive{Session: ref, Number: 1})
		synctest.Wait()
		if err := cluster.nodes[1].stop(); err != nil {
			t.Error(err)
		}
		if m := noHelloClient.read(); m != nil {
			t.Errorf("got %+v, want the connection to close", m)
		}
		if err := cluster.nodes[0].stop(); err != nil {
			t.Error(err)
		}
	})
}
