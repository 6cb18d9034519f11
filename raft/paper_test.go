package raft_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// This file tests the rules of Ongaro and Ousterhout, "In Search of an Understandable Consensus
// Algorithm" (2014), that can be observed on a single node. The tests construct messages directly,
// including ones that a correct peer never sends.

func id(n int) raft.PeerID { return raft.PeerID{Node: raft.NodeID(n)} }

// newSoloGroup returns a group in which only node 1 runs. The node starts in the given term, and
// terms lists the terms of its log entries. The helpers below return its messages instead of
// delivering them.
func newSoloGroup(t *testing.T, voters int, term raft.Term, terms ...raft.Term) (*group, *groupNode) {
	t.Helper()
	states := make([]initialState, voters)
	states[0] = initialState{raft.HardState{Term: term}, terms}
	g := newGroup(t, states...)
	return g, g.nodes[0]
}

// step delivers a message to node 1 and returns the messages that it sends.
func (g *group) step(from int, term raft.Term, body raft.Body) []raft.Message {
	g.inFlight = nil
	n := g.nodes[0]
	n.core.Step(g.now, raft.Message{From: id(from), To: n.id, Term: term, Body: body})
	g.processOutput(n)
	return g.inFlight
}

// awaitTimeout advances time until node 1 sends messages, and returns them.
func (g *group) awaitTimeout() []raft.Message {
	g.inFlight = nil
	for n := g.nodes[0]; len(g.inFlight) == 0; {
		g.now = max(g.now, n.core.Deadline())
		n.core.Wake(g.now)
		g.processOutput(n)
	}
	return g.inFlight
}

// becomeCandidate starts a PreVote on node 1 and delivers a granting reply from the given number of
// peers. It returns the messages that node 1 sends in response.
func (g *group) becomeCandidate(grants int) []raft.Message {
	requests := g.awaitTimeout()
	pre, ok := requests[0].Body.(raft.Vote)
	if !ok || !pre.Pre {
		g.t.Fatalf("after the timeout: sent %v, want a PreVote", requests)
	}
	var sent []raft.Message
	for n := range grants {
		grant := raft.VoteReply{Pre: true, Round: pre.Round, Granted: true}
		sent = append(sent, g.step(n+2, requests[0].Term, grant)...)
	}
	return sent
}

func (g *group) checkRole(role raft.Role, term raft.Term) {
	g.t.Helper()
	if s := g.nodes[0].core.SoftState(); s.Role != role || s.Term != term {
		g.t.Fatalf("node 1 is %v in term %d, want %v in term %d", s.Role, s.Term, role, term)
	}
}

// bodies returns the bodies of ms.
func bodies(ms []raft.Message) (list []raft.Body) {
	for _, m := range ms {
		list = append(list, m.Body)
	}
	return list
}

func entry(i raft.Index, term raft.Term) raft.Entry {
	return raft.NewEntry(raft.Position{Index: i, Term: term}, raft.KindNoop, nil)
}

func (n *groupNode) terms() (list []raft.Term) {
	for _, e := range n.entries {
		list = append(list, e.Term())
	}
	return list
}

// TestPaperTermIsUpdated checks that a node adopts any higher term that it receives (section 5.1).
func TestPaperTermIsUpdated(t *testing.T) {
	for _, body := range []raft.Body{
		raft.Append{Session: 1},
		raft.Heartbeat{},
		raft.Vote{},
		raft.AppendReply{},
		raft.HeartbeatReply{},
		raft.VoteReply{},
		raft.VoteReply{Pre: true},
		raft.TimeoutNow{},
		raft.ReadIndex{},
		raft.ReadIndexReply{},
	} {
		g, n := newSoloGroup(t, 3, 2)
		g.step(2, 5, body)
		if g.checkRole(raft.Follower, 5); n.hard != (raft.HardState{Term: 5}) {
			t.Errorf("%T: hard state = %v, want term 5 and no vote", body, n.hard)
		}
	}
	// A PreVote and its grant carry a proposed term, which is not adopted (thesis, section 9.6).
	for _, body := range []raft.Body{raft.Vote{Pre: true}, raft.VoteReply{Pre: true, Granted: true}} {
		g, _ := newSoloGroup(t, 3, 2)
		g.step(2, 5, body)
		g.checkRole(raft.Follower, 2)
	}
}

// TestPaperCandidateAndLeaderStepDown checks that a higher term turns a candidate or leader into a
// follower (section 5.1).
func TestPaperCandidateAndLeaderStepDown(t *testing.T) {
	g, _ := newSoloGroup(t, 3, 2)
	g.becomeCandidate(1)
	g.checkRole(raft.Candidate, 3)
	g.step(2, 4, raft.VoteReply{})
	g.checkRole(raft.Follower, 4)

	g, _ = newSoloGroup(t, 3, 2)
	g.becomeLeader(3)
	g.step(2, 4, raft.AppendReply{Session: 1})
	g.checkRole(raft.Follower, 4)
}

// becomeLeader makes node 1 the leader of a cluster with the given number of voters.
func (g *group) becomeLeader(voters int) {
	g.t.Helper()
	var round uint64
	var term raft.Term
	for _, m := range g.becomeCandidate(voters / 2) {
		if v, ok := m.Body.(raft.Vote); ok && !v.Pre {
			round, term = v.Round, m.Term
		}
	}
	for n := range voters / 2 {
		g.step(n+2, term, raft.VoteReply{Round: round, Granted: true})
	}
	g.checkRole(raft.Leader, term)
}

// TestPaperStaleTermIsRejected checks that requests from earlier terms are rejected (section 5.1).
func TestPaperStaleTermIsRejected(t *testing.T) {
	for _, body := range []raft.Body{
		raft.Append{Session: 1, Prev: raft.Position{Index: 1, Term: 1}, Entries: []raft.Entry{entry(2, 2)}, Commit: 2},
		raft.Heartbeat{Commit: 1, Round: 1},
		raft.Vote{Last: raft.Position{Index: 9, Term: 9}},
		raft.Vote{Pre: true, Last: raft.Position{Index: 9, Term: 9}},
		raft.TimeoutNow{},
	} {
		g, n := newSoloGroup(t, 3, 4)
		for _, m := range g.step(2, 3, body) {
			switch b := m.Body.(type) {
			case raft.AppendReply:
				if b.OK || m.Term != 4 {
					t.Errorf("stale %T: got %v in term %d, want a rejection in term 4", body, b, m.Term)
				}
			case raft.VoteReply:
				if b.Granted || m.Term != 4 {
					t.Errorf("stale %T: got %v in term %d, want a rejection in term 4", body, b, m.Term)
				}
			default:
				t.Errorf("stale %T: unexpected reply %v", body, m)
			}
		}
		if g.checkRole(raft.Follower, 4); len(n.entries) > 0 || !n.hard.Vote.IsZero() {
			t.Errorf("stale %T: got log %v and hard state %v, want no entries and no vote", body, n.entries, n.hard)
		}
	}
}

// TestPaperStartsAsFollower checks that the initial role is follower (section 5.2).
func TestPaperStartsAsFollower(t *testing.T) {
	g, _ := newSoloGroup(t, 3, 2)
	g.checkRole(raft.Follower, 2)
}

// TestPaperHeartbeatsPreventElection checks that heartbeats from the leader prevent a follower from
// campaigning (section 5.2).
func TestPaperHeartbeatsPreventElection(t *testing.T) {
	g, n := newSoloGroup(t, 3, 2)
	for range 100 {
		g.now += 200 * time.Millisecond
		g.step(2, 2, raft.Heartbeat{})
		if n.core.Deadline() <= g.now {
			n.core.Wake(g.now)
		}
		g.checkRole(raft.Follower, 2)
	}
}

// TestPaperElectionStarts checks that a new candidate advances its term, records its own vote and
// requests votes from all peers (section 5.2). The preceding PreVote does not change the term.
func TestPaperElectionStarts(t *testing.T) {
	g, n := newSoloGroup(t, 3, 2, 2)
	sent := g.becomeCandidate(1)
	g.checkRole(raft.Candidate, 3)
	if n.hard != (raft.HardState{Term: 3, Vote: n.id}) {
		t.Errorf("hard state = %v, want term 3 and a vote for itself", n.hard)
	}
	var recipients []raft.PeerID
	for _, m := range sent {
		if v, ok := m.Body.(raft.Vote); ok && !v.Pre && m.Term == 3 && v.Last == (raft.Position{Index: 2, Term: 2}) {
			recipients = append(recipients, m.To)
		}
	}
	if want := []raft.PeerID{id(2), id(3)}; !slices.Equal(recipients, want) {
		t.Errorf("requested votes from %v, want %v", recipients, want)
	}
}

// TestPaperMajorityElectsLeader checks that a quorum of votes in one term makes a candidate the
// leader (section 5.2).
func TestPaperMajorityElectsLeader(t *testing.T) {
	for voters := 2; voters <= 9; voters++ {
		g, _ := newSoloGroup(t, voters, 2)
		var round uint64
		for _, m := range g.becomeCandidate(voters / 2) {
			if v, ok := m.Body.(raft.Vote); ok && !v.Pre {
				round = v.Round
			}
		}
		for votes := 1; votes <= voters/2; votes++ {
			g.checkRole(raft.Candidate, 3)
			g.step(votes+1, 3, raft.VoteReply{Round: round, Granted: true})
		}
		g.checkRole(raft.Leader, 3)
	}
}

// TestPaperNodeVotesOncePerTerm checks that only the first candidate of a term receives the vote
// (section 5.2).
func TestPaperNodeVotesOncePerTerm(t *testing.T) {
	g, n := newSoloGroup(t, 3, 2)
	last := raft.Position{Index: 1, Term: 1}
	for i, c := range []struct {
		from int
		want bool
	}{{2, true}, {3, false}, {2, true}} {
		sent := bodies(g.step(c.from, 3, raft.Vote{Round: 7, Last: last}))
		if diff := cmp.Diff([]raft.Body{raft.VoteReply{Round: 7, Granted: c.want}}, sent); diff != "" {
			t.Errorf("request %d from node %d (-want +got):\n%s", i, c.from, diff)
		}
	}
	if n.hard != (raft.HardState{Term: 3, Vote: id(2)}) {
		t.Errorf("hard state = %v, want term 3 and a vote for node 2", n.hard)
	}
}

// TestPaperVoterComparesLogs checks that a candidate whose log is behind the voter's does not
// receive the vote (section 5.4.1).
func TestPaperVoterComparesLogs(t *testing.T) {
	for _, c := range []struct {
		terms []raft.Term // terms of the voter's entries, starting at index 2
		last  raft.Position
		want  bool
	}{
		{[]raft.Term{2}, raft.Position{Index: 2, Term: 2}, true},
		{[]raft.Term{2}, raft.Position{Index: 3, Term: 2}, true},
		{[]raft.Term{2, 2}, raft.Position{Index: 2, Term: 2}, false},
		{[]raft.Term{2, 2, 2}, raft.Position{Index: 2, Term: 3}, true},
		{[]raft.Term{3}, raft.Position{Index: 9, Term: 2}, false},
		{nil, raft.Position{Index: 1, Term: 1}, true},
		{nil, raft.Position{}, false},
	} {
		for _, pre := range []bool{false, true} {
			g, _ := newSoloGroup(t, 3, 3, c.terms...)
			sent := bodies(g.step(2, 4, raft.Vote{Pre: pre, Last: c.last}))
			if diff := cmp.Diff([]raft.Body{raft.VoteReply{Pre: pre, Granted: c.want}}, sent); diff != "" {
				t.Errorf("log %v, candidate's last entry %v, pre %v (-want +got):\n%s", c.terms, c.last, pre, diff)
			}
		}
	}
}

// TestPaperCandidateRecognizesLeader checks that a candidate becomes the follower of a leader of
// the same or a later term (section 5.2).
func TestPaperCandidateRecognizesLeader(t *testing.T) {
	for _, term := range []raft.Term{3, 4} {
		g, n := newSoloGroup(t, 3, 2)
		g.becomeCandidate(1)
		g.step(3, term, raft.Heartbeat{})
		if g.checkRole(raft.Follower, term); n.core.SoftState().Leader != id(3) {
			t.Errorf("leader = %v, want 3", n.core.SoftState().Leader)
		}
	}
}

// TestPaperLeaderReplicates checks that the leader logs a proposal and sends it to all followers
// (section 5.3).
func TestPaperLeaderReplicates(t *testing.T) {
	g, n := newSoloGroup(t, 3, 2)
	g.becomeLeader(3)
	g.acknowledge(2, 2)
	g.acknowledge(3, 2)
	g.inFlight = nil
	pos, err := n.core.Propose(g.now, raft.Proposal{Data: []byte("x")})
	g.processOutput(n)
	if err != nil || pos != (raft.Position{Index: 3, Term: 3}) {
		t.Fatalf("Propose = %v, %v; want index 3 in term 3", pos, err)
	}
	want := raft.Append{Session: 1, Prev: raft.Position{Index: 2, Term: 3}, Entries: n.entries[1:], Commit: 2}
	byBytes := cmp.Comparer(func(a, b raft.Entry) bool { return slices.Equal(a.Bytes(), b.Bytes()) })
	for i, m := range g.inFlight[:2] {
		if diff := cmp.Diff(raft.Body(want), m.Body, byBytes); diff != "" || m.To != id(i+2) {
			t.Errorf("message to %v (-want +got):\n%s", m.To, diff)
		}
	}
}

// acknowledge delivers a successful AppendReply from a peer to node 1.
func (g *group) acknowledge(from int, match raft.Index) {
	g.step(from, g.nodes[0].core.SoftState().Term, raft.AppendReply{Session: 1, OK: true, Match: match})
}

// TestPaperCommitNeedsQuorumInCurrentTerm checks that an entry of the current term commits when a
// quorum stores it, together with all earlier entries. Counting replicas never commits an entry of
// an earlier term (sections 5.3 and 5.4.2).
func TestPaperCommitNeedsQuorumInCurrentTerm(t *testing.T) {
	g, n := newSoloGroup(t, 5, 2, 2, 2)
	g.becomeLeader(5)
	for i, c := range []struct {
		from  int
		match raft.Index
		want  raft.Index
	}{{2, 3, 1}, {3, 3, 1}, {4, 3, 1}, {2, 4, 1}, {3, 4, 4}} {
		g.acknowledge(c.from, c.match)
		if got := n.core.Status().Commit; got != c.want {
			t.Errorf("after acknowledgment %d: commit index = %d, want %d", i, got, c.want)
		}
	}
}

// TestPaperFollowerChecksPreviousEntry checks that a follower rejects an append whose previous
// entry is not in its log (section 5.3).
func TestPaperFollowerChecksPreviousEntry(t *testing.T) {
	for _, prev := range []raft.Position{{Index: 4, Term: 2}, {Index: 3, Term: 3}, {Index: 2, Term: 1}} {
		g, n := newSoloGroup(t, 3, 3, 2, 2)
		sent := g.step(2, 3, raft.Append{
			Session: 1, Prev: prev, Entries: []raft.Entry{entry(prev.Index+1, 3)}, Commit: 9,
		})
		if r, ok := sent[0].Body.(raft.AppendReply); !ok || r.OK || r.Prev != prev.Index {
			t.Errorf("Prev %v: sent %v, want a rejection", prev, sent)
		}
		if !slices.Equal(n.terms(), []raft.Term{2, 2}) || n.core.Status().Commit != 1 {
			t.Errorf("Prev %v: got terms %v and commit index %d, want [2 2] and 1",
				prev, n.terms(), n.core.Status().Commit)
		}
	}
}

// TestPaperFollowerAppendsEntries checks that a follower truncates its log at the first conflict
// and then appends the missing entries (Figure 2).
func TestPaperFollowerAppendsEntries(t *testing.T) {
	for _, c := range []struct {
		name    string
		initial []raft.Term
		prev    raft.Position
		entries []raft.Entry
		want    []raft.Term
	}{
		{
			"new entries",
			[]raft.Term{2},
			raft.Position{Index: 2, Term: 2},
			[]raft.Entry{entry(3, 2), entry(4, 3)},
			[]raft.Term{2, 2, 3},
		},
		{
			"duplicate entries",
			[]raft.Term{2, 2, 3},
			raft.Position{Index: 1, Term: 1},
			[]raft.Entry{entry(2, 2)},
			[]raft.Term{2, 2, 3},
		},
		{
			"partial overlap",
			[]raft.Term{2, 2},
			raft.Position{Index: 1, Term: 1},
			[]raft.Entry{entry(2, 2), entry(3, 2), entry(4, 3)},
			[]raft.Term{2, 2, 3},
		},
		{
			"conflict",
			[]raft.Term{2, 2, 2},
			raft.Position{Index: 2, Term: 2},
			[]raft.Entry{entry(3, 3)},
			[]raft.Term{2, 3},
		},
		{
			"conflict at the first entry",
			[]raft.Term{2, 2},
			raft.Position{Index: 1, Term: 1},
			[]raft.Entry{entry(2, 3), entry(3, 3)},
			[]raft.Term{3, 3},
		},
		{"no entries", []raft.Term{2, 2}, raft.Position{Index: 2, Term: 2}, nil, []raft.Term{2, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, n := newSoloGroup(t, 3, 3, c.initial...)
			sent := g.step(2, 3, raft.Append{Session: 1, Prev: c.prev, Entries: c.entries})
			match := c.prev.Index + raft.Index(len(c.entries))
			want := []raft.Body{raft.AppendReply{Session: 1, OK: true, Match: match}}
			if diff := cmp.Diff(want, bodies(sent)); diff != "" {
				t.Error(diff)
			}
			if !slices.Equal(n.terms(), c.want) {
				t.Errorf("log terms = %v, want %v", n.terms(), c.want)
			}
		})
	}
}

// TestPaperFollowerCommits checks that a follower's commit index follows the leader's, but only up
// to the last entry of the append (Figure 2). Later entries may be from a different leader.
func TestPaperFollowerCommits(t *testing.T) {
	for _, c := range []struct {
		name string
		body raft.Body
		want raft.Index
	}{
		{
			"empty Append commits up to Prev",
			raft.Append{Session: 1, Prev: raft.Position{Index: 2, Term: 2}, Commit: 4},
			2,
		},
		{
			"Append commits up to its last entry",
			raft.Append{
				Session: 1, Prev: raft.Position{Index: 2, Term: 2}, Entries: []raft.Entry{entry(3, 2)}, Commit: 4,
			},
			3,
		},
		{
			"limited by the leader's commit index",
			raft.Append{Session: 1, Prev: raft.Position{Index: 3, Term: 2}, Commit: 2},
			2,
		},
		{"Heartbeat advances the commit index", raft.Heartbeat{Commit: 2}, 2},
		{"commit index never decreases", raft.Heartbeat{}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, n := newSoloGroup(t, 3, 3, 2, 2, 2)
			g.step(2, 3, c.body)
			if got := n.core.Status().Commit; got != c.want {
				t.Errorf("commit index = %d, want %d", got, c.want)
			}
		})
	}
}

// TestHeartbeatCommitIsLimitedToMatch checks that the commit index in a heartbeat never exceeds
// what the peer has acknowledged.
func TestHeartbeatCommitIsLimitedToMatch(t *testing.T) {
	g, _ := newSoloGroup(t, 3, 2, 2, 2)
	g.becomeLeader(3)
	g.acknowledge(2, 4)
	got := map[raft.PeerID]raft.Index{}
	for _, m := range g.awaitTimeout() {
		if h, ok := m.Body.(raft.Heartbeat); ok {
			got[m.To] = h.Commit
		}
	}
	if want := map[raft.PeerID]raft.Index{id(2): 4, id(3): 0}; !cmp.Equal(got, want) {
		t.Errorf("commit indexes in heartbeats = %v, want %v", got, want)
	}
}

// stepFatal delivers a message to node 1 and returns the resulting fatal error, if any.
func (g *group) stepFatal(from int, term raft.Term, body raft.Body) error {
	n := g.nodes[0]
	n.core.Step(g.now, raft.Message{From: id(from), To: n.id, Term: term, Body: body})
	return n.core.Output().Fatal
}

// TestCommittedEntriesAreNotOverwritten checks that a node stops instead of overwriting a committed
// entry. Such a request means that the leader or the node is corrupt.
func TestCommittedEntriesAreNotOverwritten(t *testing.T) {
	g, n := newSoloGroup(t, 3, 3, 2, 2)
	g.step(2, 3, raft.Heartbeat{Commit: 3})
	err := g.stepFatal(2, 3, raft.Append{
		Session: 1, Prev: raft.Position{Index: 2, Term: 2}, Entries: []raft.Entry{entry(3, 3)}, Commit: 3,
	})
	if !errors.Is(err, raft.ErrInconsistent) {
		t.Errorf("got error %v, want ErrInconsistent", err)
	}
	if !slices.Equal(n.terms(), []raft.Term{2, 2}) {
		t.Errorf("log terms = %v, want [2 2]", n.terms())
	}
}

// TestSecondLeaderInTermIsFatal checks that a node treats two leaders in one term as corruption.
func TestSecondLeaderInTermIsFatal(t *testing.T) {
	g, _ := newSoloGroup(t, 3, 3)
	g.step(2, 3, raft.Heartbeat{})
	if err := g.stepFatal(3, 3, raft.Heartbeat{}); !errors.Is(err, raft.ErrInconsistent) {
		t.Errorf("got error %v, want ErrInconsistent", err)
	}
}

// TestEntriesOutOfOrderAreIgnored checks that entries with gaps, decreasing terms or future terms
// are neither appended nor acknowledged.
func TestEntriesOutOfOrderAreIgnored(t *testing.T) {
	for i, entries := range [][]raft.Entry{
		{entry(3, 2)},
		{entry(2, 2), entry(4, 2)},
		{entry(2, 3), entry(3, 2)},
		{entry(2, 4)},
		{entry(2, 2), entry(2, 2)},
	} {
		g, n := newSoloGroup(t, 3, 3)
		sent := g.step(2, 3, raft.Append{
			Session: 1, Prev: raft.Position{Index: 1, Term: 1}, Entries: entries, Commit: 9,
		})
		if len(sent) > 0 || len(n.entries) > 0 || n.core.Status().Commit != 1 {
			t.Errorf("case %d: sent %v and appended %v, want the Append to be ignored", i, sent, n.entries)
		}
	}
}

// TestMisaddressedMessagesAreIgnored covers messages to another peer or to another incarnation of
// this node, messages from the node itself, and messages without a sender or a term.
func TestMisaddressedMessagesAreIgnored(t *testing.T) {
	vote := raft.Vote{Last: raft.Position{Index: 9, Term: 9}}
	for _, m := range []raft.Message{
		{From: id(2), To: id(3), Term: 9, Body: vote},
		{From: id(2), To: raft.PeerID{Node: 1, Incarnation: 5}, Term: 9, Body: vote},
		{To: id(1), Term: 9, Body: vote},
		{From: id(1), To: id(1), Term: 9, Body: vote},
		{From: id(2), To: id(1), Body: vote},
	} {
		g, n := newSoloGroup(t, 3, 2)
		n.core.Step(0, m)
		if g.processOutput(n); len(g.inFlight) > 0 || n.hard.Term != 2 {
			t.Errorf("%v: sent %v and is in term %d, want no messages and term 2", m, g.inFlight, n.hard.Term)
		}
	}
}

// TestProbingTakesOneStepPerTerm checks how many rejected Appends a leader needs to find the point
// where two logs diverge. The limit is one for each distinct term in either log, plus one.
func TestProbingTakesOneStepPerTerm(t *testing.T) {
	tier.System(t)
	// makeLog returns a log with counts[i] entries of term i+2.
	makeLog := func(counts ...int) (list []raft.Term) {
		for i, n := range counts {
			for range n {
				list = append(list, raft.Term(i+2))
			}
		}
		return list
	}
	for _, c := range []struct{ leader, follower []raft.Term }{
		{makeLog(100, 0, 0, 50), makeLog(100, 30, 30)},
		{makeLog(1, 0, 5, 0, 5, 0, 50), makeLog(0, 100, 0, 100, 0, 100)},
		{makeLog(200), nil},
		{makeLog(3), makeLog(3)},
		{makeLog(0, 0, 0, 0, 0, 0, 1), makeLog(40, 40, 40, 40, 40)},
	} {
		g := newGroup(t, initialState{raft.HardState{Term: 9}, c.leader},
			initialState{raft.HardState{Term: 9}, c.follower}, initialState{raft.HardState{Term: 9}, nil})
		rejections := 0
		g.drop = func(m raft.Message) bool {
			if r, ok := m.Body.(raft.AppendReply); ok && m.From == id(2) && !r.OK {
				rejections++
			}
			return m.From != id(1) && m.To != id(1) || m.From == id(2) && isVote(m)
		}
		for !g.run(time.Millisecond, func() bool { return g.nodes[0].core.Status().Role == raft.Leader }) {
			if g.now > time.Minute {
				t.Fatal("node 1 was not elected")
			}
		}
		g.run(5*time.Second, func() bool { return g.nodes[1].core.Status().Last == g.nodes[0].core.Status().Last })
		if limit := 1 + countDistinct(c.leader) + countDistinct(c.follower); rejections > limit {
			t.Errorf("logs with terms %v and %v: got %d rejections, want at most %d",
				c.leader, c.follower, rejections, limit)
		}
		if got, want := g.nodes[1].terms(), g.nodes[0].terms(); !slices.Equal(got, want) {
			t.Errorf("follower's log terms = %v, want %v", got, want)
		}
	}
}

// isVote reports whether m is a vote request. Dropping these keeps node 2 from being elected.
func isVote(m raft.Message) bool {
	_, ok := m.Body.(raft.Vote)
	return ok
}

func countDistinct(terms []raft.Term) int { return len(slices.Compact(slices.Clone(terms))) }

func TestStringMethods(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{
			fmt.Sprint(raft.Follower, raft.PreCandidate, raft.Candidate, raft.Leader, raft.Role(0)),
			"follower pre-candidate candidate leader none",
		},
		{fmt.Sprint(raft.KindNoop, raft.KindCommand, raft.KindConfig, raft.Kind(7)), "noop command config kind(7)"},
		{fmt.Sprint(raft.PeerID{Node: 3}, raft.PeerID{Node: 3, Incarnation: 255}), "3 3.ff"},
		{fmt.Sprint(entry(7, 3), raft.Entry{}), `7/3 noop "" none`},
		{(&raft.NotLeaderError{}).Error(), "raft: not the leader; no leader is known"},
		{(&raft.NotLeaderError{Leader: id(2)}).Error(), "raft: not the leader; the leader is 2"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
