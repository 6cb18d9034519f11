package raft_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// notifyGroup is a group of three nodes with a leader. It records the messages of one follower.
type notifyGroup struct {
	*group
	leader, follower *groupNode
	notifications    int                     // commit notifications to the follower
	reports          int                     // mode changes that the follower has sent
	lose             func(raft.Message) bool // if set, selects the messages to drop
}

// newNotifyGroup returns a group whose leader has just sent a heartbeat.
func newNotifyGroup(t *testing.T, mode raft.NotifyMode) *notifyGroup {
	t.Helper()
	g := &notifyGroup{group: newGroup(t, initialState{}, initialState{}, initialState{})}
	if !g.run(time.Minute, func() bool { g.leader = g.stableLeader(); return g.leader != nil }) {
		t.Fatal("no leader was elected")
	}
	g.follower = g.nodes[g.leader.id.Node%3]
	g.setMode(mode)
	g.wakeLeader()
	g.drop = func(m raft.Message) bool {
		if b, ok := m.Body.(raft.Heartbeat); ok && b.Round == 0 && m.To == g.follower.id {
			g.notifications++
		}
		if b, ok := m.Body.(raft.HeartbeatReply); ok && b.Round == 0 && m.From == g.follower.id {
			g.reports++
		}
		return g.lose != nil && g.lose(m)
	}
	return g
}

func (g *notifyGroup) settle(n *groupNode) {
	g.processOutput(n)
	g.deliverAll()
}

func (g *notifyGroup) setMode(mode raft.NotifyMode) {
	g.follower.core.SetNotifyMode(mode)
	g.settle(g.follower)
}

func (g *notifyGroup) wakeLeader() {
	g.now = max(g.now, g.leader.core.Deadline())
	g.leader.core.Wake(g.now)
	g.settle(g.leader)
}

func (g *notifyGroup) propose() {
	if _, err := g.leader.core.Propose(g.now, raft.Proposal{Data: []byte("x")}); err != nil {
		g.t.Fatal(err)
	}
	g.settle(g.leader)
}

// commitLag advances the time until the follower has the commit index, and returns the difference.
func (g *notifyGroup) commitLag() time.Duration {
	start := g.now
	for g.follower.core.Status().Commit < g.leader.core.Status().Commit && g.now < start+time.Second {
		g.wakeLeader()
	}
	return g.now - start
}

func TestNotifyModeDeterminesDelayAndMessages(t *testing.T) {
	const proposals = 5
	for _, test := range []struct {
		mode          raft.NotifyMode
		lag           time.Duration
		notifications int
	}{
		{raft.NotifyDelayed, time.Millisecond, 1},
		{raft.NotifyImmediate, 0, proposals},
		{raft.NotifyOff, 60 * time.Millisecond, 0},
	} {
		g := newNotifyGroup(t, test.mode)
		for range proposals {
			g.propose()
		}
		if lag := g.commitLag(); lag != test.lag || g.notifications != test.notifications || g.reports != 0 {
			t.Errorf("mode %d: got a lag of %v, %d notifications and %d reports; want %v, %d and 0",
				test.mode, lag, g.notifications, g.reports, test.lag, test.notifications)
		}
	}
}

func TestNewNotifyModeCoversEarlierCommits(t *testing.T) {
	for mode, want := range map[raft.NotifyMode]time.Duration{
		raft.NotifyImmediate: 0,
		raft.NotifyDelayed:   time.Millisecond,
	} {
		g := newNotifyGroup(t, raft.NotifyOff)
		g.propose()
		g.setMode(mode)
		if lag := g.commitLag(); lag != want || g.reports != 1 {
			t.Errorf("mode %d: got a lag of %v and %d reports, want %v and 1", mode, lag, g.reports, want)
		}
	}
}

func TestHeartbeatReplyReplacesLostNotifyMode(t *testing.T) {
	g := newNotifyGroup(t, raft.NotifyOff)
	g.lose = func(raft.Message) bool { return true }
	g.setMode(raft.NotifyImmediate)
	g.lose = nil
	g.wakeLeader()
	g.propose()
	if lag := g.commitLag(); lag != 0 {
		t.Errorf("the follower received the commit index after %v, want 0", lag)
	}
}

// The heartbeat round of a read carries only the index that the follower has acknowledged.
func TestReadOverridesNotifyOff(t *testing.T) {
	g := newNotifyGroup(t, raft.NotifyOff)
	var slowReplies []raft.Message
	g.lose = func(m raft.Message) bool {
		_, isReply := m.Body.(raft.AppendReply)
		if !isReply || m.From != g.follower.id {
			return false
		}
		slowReplies = append(slowReplies, m)
		return true
	}
	g.propose()
	g.follower.core.Read(g.now, 1)
	g.settle(g.follower)
	g.lose, g.inFlight = nil, slices.Clone(slowReplies)
	g.deliverAll()
	if lag := g.commitLag(); lag != 0 {
		t.Errorf("the follower received its read index after %v, want 0", lag)
	}
	g.propose()
	if g.notifications != 1 {
		t.Errorf("got %d notifications, want 1 for the read and none for the later entry", g.notifications)
	}
}

// A follower that receives nothing can still report its mode.
func TestNotifyModeIsNotContactForTheQuorumCheck(t *testing.T) {
	g := newNotifyGroup(t, raft.NotifyOff)
	g.lose = func(m raft.Message) bool { return m.From == g.leader.id }
	modes := []raft.NotifyMode{raft.NotifyImmediate, raft.NotifyOff}
	for i := 0; g.leader.role == raft.Leader; i++ {
		if i == 100 {
			t.Fatal("the leader did not step down")
		}
		g.setMode(modes[i%2])
		g.wakeLeader()
	}
}
