package server_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

func TestOnlyMembersHaveLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		link := func(id raft.PeerID) *testClient {
			c := cluster.dial(0)
			c.send(&wire.Hello{
				Magic: wire.Magic, MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion, Role: wire.RoleNode,
				Cluster: clusterID, Node: uint64(id.Node), NodeIncarnation: id.Incarnation,
			})
			return c
		}
		expectRejected := func(c *testClient) {
			t.Helper()
			if code := expect[*wire.Goodbye](c).Code; code != wire.Forbidden {
				t.Errorf("goodbye code = %v, want Forbidden", code)
			}
		}
		voters, learners := []raft.Peer{{ID: peerID(0)}}, []raft.Peer{{ID: peerID(1)}, {ID: peerID(2)}}
		cluster.nodes[0].srv.SetMembers(raft.Config{Voters: voters, Learners: learners})
		memberLink, removedLink := link(peerID(1)), link(peerID(2))
		expect[*wire.Welcome](memberLink)
		expect[*wire.Welcome](removedLink)
		// Same node ID with a different data directory.
		expectRejected(link(raft.PeerID{Node: peerID(1).Node, Incarnation: 2}))

		cluster.nodes[0].srv.SetMembers(raft.Config{Voters: voters, Learners: learners[:1]})
		expectRejected(link(peerID(2)))
		forward := &wire.Forward{Batch: 1, Commands: make([]wire.Command, 1)}
		removedLink.send(forward) // within the grace period
		expect[*wire.Forwarded](removedLink)
		time.Sleep(2 * time.Second)
		expectRejected(removedLink)
		memberLink.send(forward)
		expect[*wire.Forwarded](memberLink)
	})
}

func TestRemovedServerHandlesOnlyStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		expectGoodbye := func(c *testClient) {
			t.Helper()
			if m := expect[*wire.Goodbye](c); m.Code != wire.ShuttingDown || m.Text != "removed" {
				t.Errorf("goodbye = %+v, want ShuttingDown with the reason", m)
			}
		}
		expectFailure := func(c *testClient, id uint64) {
			t.Helper()
			if m := expect[*wire.Failure](c); m.ID != id || m.Code != wire.ShuttingDown || !m.NoEffect {
				t.Errorf("failure = %+v, want request %d rejected with NoEffect set", m, id)
			}
		}
		dial := func(readOnly bool) *testClient {
			c := cluster.dial(0)
			c.send(&wire.Hello{
				Magic: wire.Magic, MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion, Role: wire.RoleClient,
				Sessionless: readOnly,
			})
			return c
		}
		existingClient := cluster.connect(0)
		cluster.nodes[0].srv.SetRemoved(errors.New("removed"))
		expectGoodbye(existingClient)
		newClient := dial(false)
		if nodes := expect[*wire.Welcome](newClient).Nodes; len(nodes) != 3 {
			t.Errorf("nodes = %v, want all three for the client to fail over to", nodes)
		}
		newClient.send(&wire.Open{ID: 1, Session: wire.ID{1}, TTL: time.Minute})
		newClient.send(&wire.Break{ID: 2, Name: "a", Token: 1})
		expectFailure(newClient, 1)
		expectFailure(newClient, 2)
		expectGoodbye(newClient)

		for _, read := range []wire.Message{
			&wire.Get{ID: 2, Name: "a", Stale: true}, &wire.List{ID: 2, Stale: true}, &wire.History{ID: 2, Name: "a"},
			&wire.Top{ID: 2}, &wire.Watch{ID: 2, Name: "a"},
		} {
			readOnly := dial(true)
			expect[*wire.Welcome](readOnly)
			readOnly.send(&wire.Status{ID: 1})
			expect[*wire.StatusReply](readOnly)
			readOnly.send(read)
			expectFailure(readOnly, 2)
			expectGoodbye(readOnly)
		}

		cluster.nodes[0].srv.SetRemoved(nil)
		resumedClient := cluster.connect(0)
		resumedClient.send(&wire.Get{ID: 1, Name: "a", Stale: true})
		expect[*wire.LockReply](resumedClient)
	})
}
