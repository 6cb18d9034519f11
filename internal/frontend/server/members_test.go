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
		w := newWorld(t, 1)
		link := func(id raft.PeerID) *client {
			c := w.dial(0)
			c.send(&wire.Hello{
				Magic: wire.Magic, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Role: wire.RoleNode,
				Cluster: clusterID, Node: uint64(id.Node), Directory: id.Incarnation,
			})
			return c
		}
		wantRejected := func(c *client) {
			t.Helper()
			if code := next[*wire.Goodbye](c).Code; code != wire.Forbidden {
				t.Errorf("goodbye code = %v, want Forbidden", code)
			}
		}
		voters, learners := []raft.Peer{{ID: peerID(0)}}, []raft.Peer{{ID: peerID(1)}, {ID: peerID(2)}}
		w.nodes[0].front.SetMembers(raft.Config{Voters: voters, Learners: learners})
		staying, leaving := link(peerID(1)), link(peerID(2))
		next[*wire.Welcome](staying)
		next[*wire.Welcome](leaving)
		wantRejected(link(raft.PeerID{Node: peerID(1).Node, Incarnation: 2})) // another data directory

		w.nodes[0].front.SetMembers(raft.Config{Voters: voters, Learners: learners[:1]})
		wantRejected(link(peerID(2)))
		forward := &wire.Forward{Batch: 1, Commands: make([]wire.Command, 1)}
		leaving.send(forward) // within the grace period
		next[*wire.Forwarded](leaving)
		time.Sleep(2 * time.Second)
		wantRejected(leaving)
		staying.send(forward)
		next[*wire.Forwarded](staying)
	})
}

func TestRemovedServerHandlesOnlyStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		wantGoodbye := func(c *client) {
			t.Helper()
			if m := next[*wire.Goodbye](c); m.Code != wire.ShuttingDown || m.Text != "removed" {
				t.Errorf("goodbye = %+v, want ShuttingDown with the reason", m)
			}
		}
		wantFailure := func(c *client, id uint64) {
			t.Helper()
			if m := next[*wire.Failure](c); m.ID != id || m.Code != wire.ShuttingDown || !m.Known {
				t.Errorf("failure = %+v, want request %d rejected with a known outcome", m, id)
			}
		}
		hello := func(visitor bool) *client {
			c := w.dial(0)
			c.send(&wire.Hello{
				Magic: wire.Magic, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Role: wire.RoleClient,
				Visitor: visitor,
			})
			return c
		}
		connected := w.connect(0)
		w.nodes[0].front.SetRemoved(errors.New("removed"))
		wantGoodbye(connected)
		late := hello(false)
		if nodes := next[*wire.Welcome](late).Nodes; len(nodes) != 3 {
			t.Errorf("nodes = %v, want all three for the client to fail over to", nodes)
		}
		late.send(&wire.Open{ID: 1, Session: wire.ID{1}, TTL: time.Minute})
		late.send(&wire.Break{ID: 2, Name: "a", Token: 1})
		wantFailure(late, 1)
		wantFailure(late, 2)
		wantGoodbye(late)

		for _, read := range []wire.Message{
			&wire.Get{ID: 2, Name: "a", Stale: true}, &wire.List{ID: 2, Stale: true}, &wire.History{ID: 2, Name: "a"},
			&wire.Top{ID: 2}, &wire.Watch{ID: 2, Name: "a"},
		} {
			visitor := hello(true)
			next[*wire.Welcome](visitor)
			visitor.send(&wire.Status{ID: 1})
			next[*wire.StatusReply](visitor)
			visitor.send(read)
			wantFailure(visitor, 2)
			wantGoodbye(visitor)
		}

		w.nodes[0].front.SetRemoved(nil)
		resumed := w.connect(0)
		resumed.send(&wire.Get{ID: 1, Name: "a", Stale: true})
		next[*wire.LockReply](resumed)
	})
}
