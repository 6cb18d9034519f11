package raft_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

const (
	// These are the defaults of raft.Options.
	heartbeat       = 60 * time.Millisecond
	electionTimeout = time.Second
)

// newElectedGroup returns a group of three nodes with a leader that has just sent a heartbeat.
func newElectedGroup(t *testing.T, opt raft.Options) (g *group, leader *groupNode, followers []*groupNode) {
	t.Helper()
	g = newGroupWithOptions(t, opt, make([]initialState, 3)...)
	if !g.run(10*time.Second, func() bool { return g.stableLeader() != nil }) {
		t.Fatal("no leader was elected")
	}
	leader = g.stableLeader()
	g.run(2*heartbeat, func() bool { return false })
	for _, n := range g.nodes {
		if n != leader {
			followers = append(followers, n)
		}
	}
	return g, leader, followers
}

// stop pauses n and drops all messages to and from it.
func (g *group) stop(n *groupNode) {
	g.drop = func(m raft.Message) bool { return m.From == n.id || m.To == n.id }
	g.pausedNode = n
}

// awaitFailover runs the group until a node other than old is the leader, and returns the elapsed
// time.
func (g *group) awaitFailover(t *testing.T, old *groupNode) time.Duration {
	t.Helper()
	start := g.now
	done := g.run(10*time.Second, func() bool {
		for _, n := range g.nodes {
			if n != old && n.core.SoftState().Role == raft.Leader {
				return true
			}
		}
		return false
	})
	if !done {
		t.Fatal("no new leader was elected")
	}
	return g.now - start
}

// TestHintsSpeedUpFailover measures, in virtual time, how quickly each kind of hint replaces a
// leader that has stopped.
func TestHintsSpeedUpFailover(t *testing.T) {
	const (
		heartbeatTimeout, grace = 4 * heartbeat, 3 * heartbeat
		peerDown                = -1 // both followers receive PeerDown
	)
	for _, c := range []struct {
		name             string
		opt              raft.Options
		numHinted        int // number of followers that receive a hint
		minTime, maxTime time.Duration
	}{
		{"leader's port is closed", raft.Options{}, peerDown, heartbeat / 4, heartbeat / 2},
		{"both followers are hinted", raft.Options{}, 2, heartbeat, 2 * heartbeat},
		{
			"one follower is hinted and the other waits for missed heartbeats",
			raft.Options{},
			1,
			heartbeatTimeout,
			heartbeatTimeout + grace + electionTimeout/2,
		},
		{
			"missed heartbeats only",
			raft.Options{},
			0,
			heartbeatTimeout + grace - heartbeat,
			heartbeatTimeout + grace + heartbeat/2,
		},
		{
			"hints are ignored",
			raft.Options{IgnoreHints: true},
			2,
			electionTimeout - heartbeat,
			2*electionTimeout + electionTimeout/2,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, leader, followers := newElectedGroup(t, c.opt)
			g.stop(leader)
			for _, f := range followers[:max(c.numHinted, 0)] {
				f.core.Suspect(g.now, leader.id, raft.CauseConnectionLost)
			}
			if c.numHinted == peerDown {
				for _, f := range followers {
					f.core.Suspect(g.now, leader.id, raft.CauseConnectionLost)
					f.core.PeerDown(g.now, leader.id)
				}
			}
			if elapsed := g.awaitFailover(t, leader); elapsed < c.minTime || elapsed > c.maxTime {
				t.Errorf("failover took %v, want between %v and %v", elapsed, c.minTime, c.maxTime)
			}
		})
	}
}

// TestFalseHintsStartNoElection checks that even repeated hints do not start an election as long as
// the leader's heartbeats arrive.
func TestFalseHintsStartNoElection(t *testing.T) {
	g, leader, followers := newElectedGroup(t, raft.Options{})
	term, campaigns := leader.core.SoftState().Term, g.campaigns
	for range 200 {
		for _, f := range followers {
			f.core.Suspect(g.now, leader.id, raft.CauseConnectionLost)
		}
		g.run(heartbeat/3, func() bool { return false })
	}
	if s := leader.core.SoftState(); s.Role != raft.Leader || s.Term != term || g.campaigns != campaigns {
		t.Errorf("after false hints: got %v in term %d, want leader in term %d; %d campaigns started, want 0",
			s.Role, s.Term, term, g.campaigns-campaigns)
	}
}

// TestFollowersStaggerCampaigns checks the delay between the campaigns of two followers that notice
// missed heartbeats at the same time. The first follower needs time for its PreVote and its
// election, even with a busy CPU and disk. Otherwise the vote splits, which costs half an election
// timeout.
func TestFollowersStaggerCampaigns(t *testing.T) {
	g, leader, followers := newElectedGroup(t, raft.Options{})
	g.pausedNode = leader
	g.drop = func(raft.Message) bool { return true }
	var startTimes []time.Duration
	g.run(2*electionTimeout, func() bool {
		n := 0
		for _, f := range followers {
			if f.core.SoftState().Role == raft.PreCandidate {
				n++
			}
		}
		for len(startTimes) < n {
			startTimes = append(startTimes, g.now)
		}
		return len(startTimes) == len(followers)
	})
	if len(startTimes) != 2 {
		t.Fatalf("%d followers campaigned, want 2", len(startTimes))
	}
	if gap := startTimes[1] - startTimes[0]; gap < heartbeat*2/3 || gap > heartbeat {
		t.Errorf("campaigns started %v apart, want between 2/3 and 1 heartbeat interval", gap)
	}
}

// advance runs the group for exactly d.
func (g *group) advance(d time.Duration) {
	end := g.now + d
	g.run(d, func() bool {
		return !slices.ContainsFunc(g.nodes, func(n *groupNode) bool { return g.deadline(n) <= end })
	})
	g.now = end
}

// pauseFor stops n for d, resumes it, and runs the group for two more heartbeats.
func (g *group) pauseFor(n *groupNode, d time.Duration) {
	g.stop(n)
	g.advance(d)
	g.pausedNode, g.drop = nil, nil
	g.advance(2 * heartbeat)
}

// TestFollowersWaitLongerForLeaderThatPausedBefore checks that followers temporarily tolerate
// longer pauses from a leader that has paused before. A leader that has failed is still replaced,
// and a lost connection still causes a fast failover.
func TestFollowersWaitLongerForLeaderThatPausedBefore(t *testing.T) {
	const pause = 5 * heartbeat
	newPausedGroup := func(t *testing.T) (g *group, leader *groupNode, followers []*groupNode) {
		t.Helper()
		g, leader, followers = newElectedGroup(t, raft.Options{})
		g.pauseFor(leader, pause)
		if hints := g.elections().Hints[raft.CauseMissedHeartbeats]; hints == 0 {
			t.Fatal("the pause produced no hint about missed heartbeats")
		}
		return g, leader, followers
	}
	checkSurvivesPause := func(t *testing.T, g *group, leader *groupNode, pause time.Duration) {
		t.Helper()
		before := g.elections().Won
		g.pauseFor(leader, pause)
		if won := g.elections().Won; won != before || leader.core.SoftState().Role != raft.Leader {
			t.Errorf("leader was replaced after a pause of %v", pause)
		}
	}
	t.Run("longer pause", func(t *testing.T) {
		g, leader, _ := newPausedGroup(t)
		checkSurvivesPause(t, g, leader, 2*pause)
	})
	t.Run("only one follower observed the first pause", func(t *testing.T) {
		g, leader, followers := newElectedGroup(t, raft.Options{})
		isDelivered := func(m raft.Message) bool { return m.From == leader.id && m.To == followers[1].id }
		g.drop = func(m raft.Message) bool { return m.From == leader.id && !isDelivered(m) }
		g.advance(pause)
		g.drop = nil
		g.advance(2 * heartbeat)
		checkSurvivesPause(t, g, leader, 2*pause)
	})
	t.Run("followers campaigned during the first pause", func(t *testing.T) {
		g, leader, followers := newElectedGroup(t, raft.Options{})
		for _, f := range followers {
			g.drop = func(m raft.Message) bool { return m.From == leader.id && m.To == f.id }
			g.run(8*heartbeat, func() bool { return f.core.SoftState().Role == raft.PreCandidate })
			if f.core.SoftState().Role != raft.PreCandidate {
				t.Fatal("follower did not become a pre-candidate")
			}
			g.drop = nil
			g.advance(2 * heartbeat)
		}
		checkSurvivesPause(t, g, leader, 2*pause)
	})
	t.Run("crash", func(t *testing.T) {
		g, leader, _ := newPausedGroup(t)
		g.stop(leader)
		if elapsed := g.awaitFailover(t, leader); elapsed < 2*pause || elapsed > 4*pause {
			t.Errorf("failover took %v, want between 2 and 4 pauses", elapsed)
		}
	})
	t.Run("crash with lost connections", func(t *testing.T) {
		g, leader, followers := newPausedGroup(t)
		g.stop(leader)
		g.suspect(leader.id, raft.CauseConnectionLost, followers...)
		if elapsed := g.awaitFailover(t, leader); elapsed > 3*heartbeat {
			t.Errorf("failover took %v, want at most 3 heartbeats", elapsed)
		}
	})
	t.Run("crash after regular heartbeats", func(t *testing.T) {
		g, leader, _ := newElectedGroup(t, raft.Options{})
		g.advance(3 * electionTimeout)
		g.stop(leader)
		if elapsed := g.awaitFailover(t, leader); elapsed < 3*heartbeat || elapsed > 5*heartbeat {
			t.Errorf("failover took %v, want between 3 and 5 heartbeats", elapsed)
		}
	})
	t.Run("crash long after the pause", func(t *testing.T) {
		g, leader, _ := newPausedGroup(t)
		g.advance(61 * electionTimeout)
		g.stop(leader)
		if elapsed := g.awaitFailover(t, leader); elapsed > 9*heartbeat {
			t.Errorf("failover took %v, want at most 9 heartbeats", elapsed)
		}
	})
}

// TestNewLeaderStartsWithoutPauseHistory checks the pause history of a node that has lost an
// election. The time without a leader must not be recorded as a pause of the new leader.
func TestNewLeaderStartsWithoutPauseHistory(t *testing.T) {
	g, _ := newSoloGroup(t, 5, 2)
	g.step(2, 2, raft.Heartbeat{})
	vote, ok := g.becomeCandidate(2)[0].Body.(raft.Vote)
	if g.checkRole(raft.Candidate, 3); !ok {
		t.Fatal("candidate did not send a Vote")
	}
	for from := 3; from <= 5; from++ {
		g.step(from, 3, raft.VoteReply{Round: vote.Round})
	}
	g.checkRole(raft.Follower, 3)
	g.step(3, 3, raft.Heartbeat{})
	lastContact := g.now
	g.awaitTimeout()
	g.checkRole(raft.PreCandidate, 3)
	if elapsed := g.now - lastContact; elapsed > 9*heartbeat {
		t.Errorf("follower waited %v for the new leader, want at most 9 heartbeats", elapsed)
	}
}

// TestSuspicionRequiresMissedHeartbeats checks that a failure detector's hint is ignored while
// heartbeats arrive. The hint counts once the heartbeats stop, even on a node that woke up late.
func TestSuspicionRequiresMissedHeartbeats(t *testing.T) {
	g, leader, followers := newElectedGroup(t, raft.Options{})
	g.suspect(leader.id, raft.CauseSuspicion, followers...)
	g.pauseFor(leader, 2*heartbeat)
	if e := g.elections(); e.Hints != [raft.NumCauses]uint64{} || leader.core.SoftState().Role != raft.Leader {
		t.Errorf("suspicion of a live leader: got %+v, want no hints and the same leader", e)
	}
	g.stop(leader)
	lateFollower := followers[0]
	g.now += 6 * heartbeat
	lateFollower.core.Wake(g.now)
	lateFollower.core.Suspect(g.now, leader.id, raft.CauseSuspicion)
	if e := lateFollower.core.Status().Elections; e.Hints[raft.CauseSuspicion] != 1 {
		t.Errorf("suspicion after missed heartbeats: got %+v, want one suspicion hint", e)
	}
}
