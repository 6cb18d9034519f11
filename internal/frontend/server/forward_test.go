package server_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

func (cluster *testCluster) numProposals(node int) int {
	return withLock(cluster, func() int { return len(cluster.nodes[node].proposals) })
}

func TestForwardedCommandsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		cluster := newTestCluster(t, 2, func(o *server.Options) {
			o.Events.Forwarded = func(n int) { sizes = append(sizes, n) }
		})
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.net.Cut("n1", "n2")
		// Once the send window of the partitioned link is full, commands accumulate in its queue.
		for i := range 600 {
			m := c.newAcquire(ref, uint64(i+1), 0, fmt.Sprint("a", i))
			m.Value = make([]byte, 1000)
			c.send(m)
		}
		synctest.Wait()
		cluster.net.Heal("n1", "n2")
		for range 600 {
			if r := expect[*wire.Reply](c); r.Outcome.Code != wire.Granted {
				t.Fatalf("got %+v, want Granted", r)
			}
		}
		if sizes[0] != 1 || len(sizes) > 200 || cluster.numProposals(0) != 601 {
			t.Errorf("got batch sizes %v and %d proposals, want at most 200 batches and 601 proposals",
				sizes, cluster.numProposals(0))
		}
	})
}

// TestCommandIsForwardedAtMostOnce checks that a command fails with an unknown outcome when its
// link breaks, and that only the client retries it.
func TestCommandIsForwardedAtMostOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		m := c.newAcquire(ref, 1, 0, "a")
		c.send(m)
		synctest.Wait()
		cluster.net.Reset("n1")
		f := c.expectFailure()
		if f.Code != wire.Interrupted || f.NoEffect || f.Text == "" {
			t.Errorf("got %+v, want Interrupted with an unknown outcome", f)
		}
		time.Sleep(time.Second)
		if n := cluster.numProposals(0); n != 2 {
			t.Errorf("leader received %d commands, want 2", n)
		}
		c.expectNoMessage(time.Second) // no second response
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		synctest.Wait()
		m.ID = c.nextID()
		c.call(m, wire.Granted)
		if n := cluster.numProposals(0); n != 3 {
			t.Errorf("leader received %d commands, want 3", n)
		}
	})
}

// TestNoLeader checks that a command waits for a leader for a limited time, and then fails with the
// guarantee that it has no effect.
func TestNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.setLeader(-1)
		start := time.Now()
		c.send(c.newAcquire(ref, 1, 0, "a"))
		f := c.expectFailure()
		if took := time.Since(start); f.Code != wire.NoLeader || !f.NoEffect || f.Text == "" ||
			took < 2*time.Second || took > 2100*time.Millisecond {
			t.Errorf("after %v: got %+v, want NoLeader after 2s", took, f)
		}
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
		if f := c.expectFailure(); f.Code != wire.NoLeader || !f.NoEffect || f.Text == "" {
			t.Errorf("got %+v, want NoLeader with NoEffect set", f)
		}
		c.send(c.newAcquire(ref, 2, 0, "b"))
		time.Sleep(time.Second)
		for node := range 2 { // first a remote leader, then a local one
			cluster.setLeader(node)
			if node == 0 {
				if o := c.expectReply(); o.Code != wire.Granted {
					t.Errorf("got %+v, want Granted", o)
				}
			}
			c.call(c.newAcquire(ref, uint64(10+node), 0, fmt.Sprint("c", node)), wire.Granted)
		}
	})
}

// TestProposalErrors checks the failure that a client receives for each error of the leader.
func TestProposalErrors(t *testing.T) {
	tests := []struct {
		err      error
		code     wire.Code
		noEffect bool
	}{
		{raft.ErrBusy, wire.Overloaded, true},
		{raft.ErrResourceExhausted, wire.Overloaded, true},
		{raft.ErrDiskFull, wire.DiskFull, true},
		{raft.ErrTooLarge, wire.TooLarge, true},
		{raft.ErrClosed, wire.ShuttingDown, true},
		{fmt.Errorf("%w: term ended", raft.ErrUnknown), wire.Interrupted, false},
		{raft.ErrTransferring, wire.NoLeader, true},
		{&raft.NotLeaderError{}, wire.NoLeader, true},
		{errors.New("unexpected error"), wire.Interrupted, false},
	}
	for node := range 2 {
		for _, test := range tests {
			t.Run(fmt.Sprintf("node %d: %v", node+1, test.err), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := newTestCluster(t, 2)
					c := cluster.connect(node)
					ref := c.openSession(1)
					cluster.update(func() { cluster.nodes[0].proposeErr = test.err })
					c.send(c.newAcquire(ref, 1, 0, "a"))
					f := c.expectFailure()
					if f.Code != test.code || f.NoEffect != test.noEffect || f.Text == "" {
						t.Errorf("got %+v, want code %v and NoEffect = %t", f, test.code, test.noEffect)
					}
				})
			})
		}
	}
}

// TestCommandSurvivesLeadershipTransfer checks that the server retries a command that the leader
// rejected during a transfer, instead of failing it.
func TestCommandSurvivesLeadershipTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].proposeErr = raft.ErrTransferring })
		c.send(c.newAcquire(ref, 1, 0, "a"))
		time.Sleep(200 * time.Millisecond)
		cluster.setLeader(1)
		if o := c.expectReply(); o.Code != wire.Granted {
			t.Errorf("got %+v, want Granted", o)
		}
		if n := cluster.numProposals(1); n != 1 {
			t.Errorf("new leader received %d commands, want 1", n)
		}
	})
}

// TestLinkToFormerLeaderIsClosed checks that the link to a former leader stays open only briefly.
// If the former leader has stopped, it never responds. Closing the link fails the forwarded
// commands, so that clients can retry them with the new leader.
func TestLinkToFormerLeaderIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 3)
		c := cluster.connect(2)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		m := c.newAcquire(ref, 1, 0, "a")
		c.send(m)
		synctest.Wait()
		cluster.setLeader(1)
		electedAt := time.Now()
		c.call(c.newAcquire(ref, 2, 0, "b"), wire.Granted)
		c.expectNoMessage(30 * time.Millisecond)
		c.lastID = m.ID
		if f := c.expectFailure(); f.Code != wire.Interrupted || f.NoEffect {
			t.Errorf("got %+v, want Interrupted with an unknown outcome", f)
		}
		if took := time.Since(electedAt); took > 100*time.Millisecond {
			t.Errorf("command failed %v after the election, want at most 100ms", took)
		}
		cluster.setLeader(0)
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		c.call(c.newAcquire(ref, 3, 0, "c"), wire.Granted)
	})
}

// connectPeer connects to the first node in the role of another node.
func (cluster *testCluster) connectPeer() *testClient {
	cluster.t.Helper()
	c := cluster.dial(0)
	h := newHello()
	h.Role, h.Cluster, h.Node = wire.RoleNode, clusterID, 2
	c.send(h)
	expect[*wire.Welcome](c)
	return c
}

// TestForwardedCommandsAreValidated checks that undecodable and leader-only commands never reach
// the log.
func TestForwardedCommandsAreValidated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connectPeer()
		ref := session.Ref{ID: session.ID{1}, Index: 1}
		unknownFormat := locktable.Encode(&locktable.Close{Session: ref})
		unknownFormat[0] = 99
		c.send(&wire.Forward{Batch: 5, Commands: []wire.Command{
			{Data: nil},
			{Data: []byte{1, 2, 3}},
			{Data: unknownFormat},
			{Data: append(locktable.Encode(&locktable.Close{Session: ref}), 0)},
			{Data: locktable.Encode(&locktable.Expire{Term: 1, Lives: []session.Ref{ref}})},
			{Data: locktable.Encode(&locktable.Tick{Term: 1})},
			{Data: locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{1}})},
			{Data: locktable.Encode(&locktable.Close{Session: ref})},
		}})
		codes := map[uint64]wire.Code{}
		for len(codes) < 8 {
			m := expect[*wire.Forwarded](c)
			for _, r := range m.Results {
				codes[r.Position] = r.Outcome.Code
				if r.Outcome.Code.IsFailure() && !r.NoEffect || m.Batch != 5 {
					t.Errorf("got %+v, want batch 5 and NoEffect set on every failure", r)
				}
			}
		}
		want := map[uint64]wire.Code{
			0: wire.Malformed,
			1: wire.Malformed,
			2: wire.Malformed,
			3: wire.Malformed,
			4: wire.Unsupported,
			5: wire.Unsupported,
			6: wire.Unsupported,
			7: wire.SessionUnknown,
		}
		if fmt.Sprint(codes) != fmt.Sprint(want) {
			t.Errorf("got codes %v, want %v", codes, want)
		}
		if n := cluster.numProposals(0); n != 1 {
			t.Errorf("%d commands were proposed, want 1", n)
		}
	})
}

// TestFollowerDoesNotForwardAgain checks that a follower rejects forwarded commands, which may be
// forwarded only once.
func TestFollowerDoesNotForwardAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connectPeer()
		cluster.setLeader(1)
		c.send(&wire.Forward{
			Batch: 1,
			Commands: []wire.Command{
				{Data: locktable.Encode(&locktable.Open{ID: session.ID{1}, TTL: time.Second})},
			},
		})
		m := expect[*wire.Forwarded](c)
		if len(m.Results) != 1 || m.Results[0].Outcome.Code != wire.NoLeader ||
			!m.Results[0].NoEffect || cluster.numProposals(1) != 0 {
			t.Errorf("got %+v, want NoLeader with NoEffect set and no proposal", m)
		}
	})
}

// TestInvalidPeerMessageClosesConnection checks that any protocol error from a node is fatal,
// because its commands could otherwise remain without a response.
func TestInvalidPeerMessageClosesConnection(t *testing.T) {
	tests := []struct {
		name string
		send func(c *testClient)
		code wire.Code
	}{
		{"malformed", func(c *testClient) { c.sendRaw(frame(wire.TypeForward, 0xc0)) }, wire.Malformed},
		{"client request", func(c *testClient) { c.send(&wire.Status{ID: 1}) }, wire.Unsupported},
		{"client keepalive", func(c *testClient) { c.send(&wire.KeepAlive{}) }, wire.Unsupported},
		{"duplicate Hello", func(c *testClient) { c.send(newHello()) }, wire.OutOfSync},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 2).connectPeer()
				test.send(c)
				c.expectGoodbye(test.code)
			})
		})
	}
}

// TestLinkVerifiesNodeID checks that a link is not used if it reaches a node other than the leader.
func TestLinkVerifiesNodeID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2, func(o *server.Options) {
			if o.PeerID == peerID(1) { // this node has a wrong address for the leader
				o.Nodes = func() []wire.Node { return []wire.Node{{ID: 1, Address: nodeAddress(1)}} }
			}
		})
		c := cluster.connect(1)
		c.send(&wire.Open{ID: c.nextID(), Session: wire.ID{1}, TTL: time.Second})
		if f := c.expectFailure(); f.Code != wire.NoLeader || !f.NoEffect {
			t.Errorf("got %+v, want NoLeader with NoEffect set", f)
		}
	})
}
