package raft_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

func TestWantsCommitDeterminesDelayAndMessages(t *testing.T) {
	const proposals = 5
	g := newGroup(t, initialState{}, initialState{}, initialState{})
	var leader *groupNode
	if !g.run(time.Minute, func() bool { leader = g.stableLeader(); return leader != nil }) {
		t.Fatal("no leader was elected")
	}
	follower := g.nodes[leader.id.Node%3]
	var notifications, heartbeats int
	g.drop = func(m raft.Message) bool {
		if b, ok := m.Body.(raft.Heartbeat); ok && m.To == follower.id && b.Round == 0 {
			notifications++
		} else if ok && m.To == follower.id {
			heartbeats++
		}
		return false
	}
	wakeLeader := func() {
		g.now = max(g.now, leader.core.Deadline())
		leader.core.Wake(g.now)
		g.processOutput(leader)
		g.deliverAll()
	}
	for _, test := range []struct {
		wantsCommit   bool
		lag           time.Duration
		notifications int
	}{{false, time.Millisecond, 1}, {true, 0, proposals}, {false, time.Millisecond, 1}} {
		follower.core.SetWantsCommit(test.wantsCommit)
		for heartbeats = 0; heartbeats == 0; {
			wakeLeader()
		}
		notifications = 0
		for range proposals {
			if _, err := leader.core.Propose(g.now, raft.Proposal{Data: []byte("x")}); err != nil {
				t.Fatal(err)
			}
			g.processOutput(leader)
			g.deliverAll()
		}
		start := g.now
		for follower.core.Status().Commit < leader.core.Status().Commit {
			wakeLeader()
		}
		if lag := g.now - start; lag != test.lag || notifications != test.notifications {
			t.Errorf("wantsCommit %v: got a lag of %v and %d notifications, want %v and %d",
				test.wantsCommit, lag, notifications, test.lag, test.notifications)
		}
	}
}
