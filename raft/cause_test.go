package raft_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// elections returns the sum of the election counters of all nodes.
func (g *group) elections() (sum raft.Elections) {
	for _, n := range g.nodes {
		e := n.core.Status().Elections
		for c := range raft.NumCauses {
			sum.Hints[c] += e.Hints[c]
			sum.Campaigns[c] += e.Campaigns[c]
			sum.Won[c] += e.Won[c]
		}
		sum.EarlyVotes += e.EarlyVotes
	}
	return sum
}

// suspect passes a hint about peer to each of the given nodes, except peer itself.
func (g *group) suspect(peer raft.PeerID, cause raft.Cause, nodes ...*groupNode) {
	for _, n := range nodes {
		if n.id != peer {
			n.core.Suspect(g.now, peer, cause)
		}
	}
}

func TestElectionsAreCountedByCause(t *testing.T) {
	for name, test := range map[string]struct {
		hintCause      raft.Cause // cause of the hint
		numHinted      int        // number of followers that receive the hint
		dropAll        bool       // drop all messages from the leader
		dropToHinted   bool       // drop messages from the leader to the first hinted follower
		wantCause      raft.Cause
		wantNewLeader  bool
		wantEarlyVotes uint64
	}{
		"false hint is ignored":          {hintCause: raft.CauseConnectionLost, numHinted: 2},
		"one hinted follower cannot win": {hintCause: raft.CauseConnectionLost, numHinted: 1, dropToHinted: true},
		"lost connection": {
			hintCause: raft.CauseConnectionLost, numHinted: 2, dropAll: true,
			wantCause: raft.CauseConnectionLost, wantNewLeader: true, wantEarlyVotes: 1,
		},
		"no heartbeats": {dropAll: true, wantCause: raft.CauseMissedHeartbeats, wantNewLeader: true, wantEarlyVotes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, initialState{}, initialState{}, initialState{})
			if !g.run(10*time.Second, func() bool { return g.stableLeader() != nil }) {
				t.Fatal("no leader was elected")
			}
			oldLeader, before := g.stableLeader(), g.elections()
			if before.Won[raft.CauseTimeout] == 0 || before.EarlyVotes != 0 {
				t.Fatalf("after the first election: got %+v, want a win by timeout and no early votes", before)
			}
			var hintedNodes []*groupNode
			for _, n := range g.nodes {
				if n != oldLeader && len(hintedNodes) < test.numHinted {
					hintedNodes = append(hintedNodes, n)
				}
			}
			g.drop = func(m raft.Message) bool {
				return m.From == oldLeader.id && (test.dropAll || test.dropToHinted && m.To == hintedNodes[0].id)
			}
			g.suspect(oldLeader.id, test.hintCause, hintedNodes...)
			hasNewLeader := func() bool {
				for _, n := range g.nodes {
					if s := n.core.Status(); n != oldLeader && s.Role == raft.Leader && s.Ready {
						return true
					}
				}
				return false
			}
			if got := g.run(900*time.Millisecond, hasNewLeader); got != test.wantNewLeader {
				t.Fatalf("leader changed = %v, want %v", got, test.wantNewLeader)
			}
			after := g.elections()
			if hints := after.Hints[test.hintCause] - before.Hints[test.hintCause]; hints != uint64(test.numHinted) {
				t.Errorf("got %d hints, want %d", hints, test.numHinted)
			}
			wonOnce := after.Won[test.wantCause] == before.Won[test.wantCause]+1
			campaigned := after.Campaigns[test.wantCause] != before.Campaigns[test.wantCause]
			if test.wantNewLeader && (!wonOnce || !campaigned) {
				t.Errorf("want one campaign won with cause %v; got %+v, previously %+v", test.wantCause, after, before)
			}
			if !test.wantNewLeader && after.Won != before.Won {
				t.Errorf("got wins %+v, want %+v", after.Won, before.Won)
			}
			if after.EarlyVotes != test.wantEarlyVotes {
				t.Errorf("got %d early votes, want %d", after.EarlyVotes, test.wantEarlyVotes)
			}
		})
	}
}

// TestTransferSkipsPreVoteOnce checks that a transfer target that does not win its election uses a
// PreVote for the next attempt.
func TestTransferSkipsPreVoteOnce(t *testing.T) {
	g, n := newSoloGroup(t, 3, 2)
	g.step(2, 2, raft.Heartbeat{})
	g.step(2, 2, raft.TimeoutNow{})
	if s := n.core.Status(); s.Role != raft.Candidate || s.Elections.Campaigns[raft.CauseTransfer] != 1 {
		t.Fatalf("after TimeoutNow: got %v with %+v, want a candidate with one transfer campaign", s.Role, s.Elections)
	}
	g.awaitTimeout()
	if s := n.core.Status(); s.Role != raft.PreCandidate || s.Elections.Campaigns[raft.CauseTransfer] != 1 ||
		s.Elections.Campaigns[raft.CauseTimeout] != 1 {
		t.Errorf("after the election timed out: got %v with %+v, want a pre-candidate with one timeout campaign",
			s.Role, s.Elections)
	}
}

// TestHintCauseExpiresAtElectionTimeout checks that a campaign is attributed to a hint only if it
// starts before the election timeout. Once the timeout has expired, the followers would campaign
// even without the hint.
func TestHintCauseExpiresAtElectionTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		partition      time.Duration // how long the followers are partitioned after the leader stops
		wantCause      raft.Cause
		wantEarlyVotes uint64
	}{
		"before timeout": {partition: heartbeat * 9, wantCause: raft.CauseMissedHeartbeats, wantEarlyVotes: 1},
		"after timeout":  {partition: electionTimeout * 5 / 4, wantCause: raft.CauseTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			g, leader, _ := newElectedGroup(t, raft.Options{})
			before, healAt := g.elections(), g.now+test.partition
			g.pausedNode = leader
			g.drop = func(m raft.Message) bool { return g.now < healAt || m.From == leader.id || m.To == leader.id }
			g.awaitFailover(t, leader)
			after := g.elections()
			if after.Campaigns[raft.CauseMissedHeartbeats] == before.Campaigns[raft.CauseMissedHeartbeats] {
				t.Error("no campaign was caused by missed heartbeats")
			}
			if after.Won[test.wantCause] != before.Won[test.wantCause]+1 ||
				after.EarlyVotes != before.EarlyVotes+test.wantEarlyVotes {
				t.Errorf("got %+v, want one election won with cause %v", after, test.wantCause)
			}
		})
	}
}
