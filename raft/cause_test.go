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
		hint         raft.Cause // cause of the hint
		hinted       int        // number of followers that receive the hint
		dropAll      bool       // drop all messages from the leader
		dropToHinted bool       // drop messages from the leader to the first hinted follower
		wantCause    raft.Cause
		wantChange   bool
		wantEarly    uint64
	}{
		"live leader refutes the hint":   {hint: raft.CauseConnection, hinted: 2},
		"one hinted follower cannot win": {hint: raft.CauseConnection, hinted: 1, dropToHinted: true},
		"lost connection": {
			hint: raft.CauseConnection, hinted: 2, dropAll: true,
			wantCause: raft.CauseConnection, wantChange: true, wantEarly: 1,
		},
		"silence": {dropAll: true, wantCause: raft.CauseSilence, wantChange: true, wantEarly: 1},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, initialState{}, initialState{}, initialState{})
			if !g.run(10*time.Second, func() bool { return g.stableLeader() != nil }) {
				t.Fatal("no leader was elected")
			}
			old, before := g.stableLeader(), g.elections()
			if before.Won[raft.CauseTimeout] == 0 || before.EarlyVotes != 0 {
				t.Fatalf("after the first election: got %+v, want a win by timeout and no early votes", before)
			}
			var hinted []*groupNode
			for _, n := range g.nodes {
				if n != old && len(hinted) < test.hinted {
					hinted = append(hinted, n)
				}
			}
			g.drop = func(m raft.Message) bool {
				return m.From == old.id && (test.dropAll || test.dropToHinted && m.To == hinted[0].id)
			}
			g.suspect(old.id, test.hint, hinted...)
			hasNewLeader := func() bool {
				for _, n := range g.nodes {
					if s := n.core.Status(); n != old && s.Role == raft.Leader && s.Ready {
						return true
					}
				}
				return false
			}
			if got := g.run(900*time.Millisecond, hasNewLeader); got != test.wantChange {
				t.Fatalf("leader changed = %v, want %v", got, test.wantChange)
			}
			after := g.elections()
			if hints := after.Hints[test.hint] - before.Hints[test.hint]; hints != uint64(test.hinted) {
				t.Errorf("got %d hints, want %d", hints, test.hinted)
			}
			wonOnce := after.Won[test.wantCause] == before.Won[test.wantCause]+1
			campaigned := after.Campaigns[test.wantCause] != before.Campaigns[test.wantCause]
			if test.wantChange && (!wonOnce || !campaigned) {
				t.Errorf("want one campaign won with cause %v; got %+v, previously %+v", test.wantCause, after, before)
			}
			if !test.wantChange && after.Won != before.Won {
				t.Errorf("got wins %+v, want %+v", after.Won, before.Won)
			}
			if after.EarlyVotes != test.wantEarly {
				t.Errorf("got %d early votes, want %d", after.EarlyVotes, test.wantEarly)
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
	g.timeout()
	if s := n.core.Status(); s.Role != raft.PreCandidate || s.Elections.Campaigns[raft.CauseTransfer] != 1 ||
		s.Elections.Campaigns[raft.CauseTimeout] != 1 {
		t.Errorf("after the election timed out: got %v with %+v, want a pre-candidate with one timeout campaign",
			s.Role, s.Elections)
	}
}

// TestHintCauseExpiresAtElectionTimeout checks that a campaign is attributed to a hint only if it
// starts before the election timeout. After that, the followers would campaign without the hint
// too.
func TestHintCauseExpiresAtElectionTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		partition time.Duration // how long the followers are partitioned after the leader stops
		wantCause raft.Cause
		wantEarly uint64
	}{
		"before": {partition: heartbeat * 9, wantCause: raft.CauseSilence, wantEarly: 1},
		"after":  {partition: electionTimeout * 5 / 4, wantCause: raft.CauseTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			g, leader, _ := newElectedGroup(t, raft.Options{})
			before, healAt := g.elections(), g.now+test.partition
			g.stopped = leader
			g.drop = func(m raft.Message) bool { return g.now < healAt || m.From == leader.id || m.To == leader.id }
			g.awaitFailover(t, leader)
			after := g.elections()
			if after.Campaigns[raft.CauseSilence] == before.Campaigns[raft.CauseSilence] {
				t.Error("no campaign was caused by silence")
			}
			if after.Won[test.wantCause] != before.Won[test.wantCause]+1 ||
				after.EarlyVotes != before.EarlyVotes+test.wantEarly {
				t.Errorf("got %+v, want one election won with cause %v", after, test.wantCause)
			}
		})
	}
}
