package raft_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// group runs a cluster of Cores in virtual time, with instantaneous disks and network. It records
// the leader of each term.
type group struct {
	t        testing.TB
	now      time.Duration
	nodes    []*groupNode
	inFlight []raft.Message
	drop     func(raft.Message) bool // if set, selects the messages to drop
	// pausedNode, if not nil, is a node whose timers do not fire.
	pausedNode *groupNode
	leaders    map[raft.Term]raft.PeerID
	campaigns  int // number of campaigns started
}

type groupNode struct {
	id      raft.PeerID
	core    *raft.Core
	base    raft.Index
	entries []raft.Entry // durable entries after base
	hard    raft.HardState
	role    raft.Role
}

// makePeers returns peers with the node IDs 1 to n.
func makePeers(n int) (peers []raft.Peer) {
	for i := range n {
		peers = append(peers, raft.Peer{ID: raft.PeerID{Node: raft.NodeID(i + 1)}})
	}
	return peers
}

// initialState is the state with which a node starts. Every log starts after a base entry with
// index 1 and term 1. The terms field lists the terms of the entries that follow.
type initialState struct {
	hard  raft.HardState
	terms []raft.Term
}

func newGroup(t testing.TB, states ...initialState) *group {
	t.Helper()
	return newGroupWithOptions(t, raft.Options{}, states...)
}

// newGroupWithOptions returns a group whose nodes use opt, with ID and Seed set for each node.
func newGroupWithOptions(t testing.TB, opt raft.Options, states ...initialState) *group {
	t.Helper()
	g := &group{t: t, leaders: make(map[raft.Term]raft.PeerID)}
	base := raft.SnapshotMeta{
		Index: 1, Term: 1,
		Config: raft.Config{Index: 1, Voters: makePeers(len(states))},
	}
	for i, s := range states {
		n := &groupNode{id: raft.PeerID{Node: raft.NodeID(i + 1)}, base: base.Index, hard: s.hard}
		state := raft.State{Hard: s.hard, Base: base, Last: base.Index + raft.Index(len(s.terms))}
		for k, term := range s.terms {
			pos := raft.Position{Index: base.Index + raft.Index(k) + 1, Term: term}
			n.entries = append(n.entries, raft.NewEntry(pos, raft.KindNoop, nil))
			if len(state.Runs) == 0 || state.Runs[len(state.Runs)-1].Term != term {
				state.Runs = append(state.Runs, raft.TermRun{First: pos.Index, Term: term})
			}
		}
		opt.ID, opt.Seed = n.id, uint64(i+1)
		core, err := raft.NewCore(0, opt, state, base)
		if err != nil {
			t.Fatal(err)
		}
		n.core = core
		g.nodes = append(g.nodes, n)
	}
	return g
}

// processOutput performs the work of n's Core until none is left.
func (g *group) processOutput(n *groupNode) {
	for {
		out := n.core.Output()
		if out.Fatal != nil {
			g.t.Fatalf("%v: %v", n.id, out.Fatal)
		}
		g.inFlight = append(g.inFlight, out.Send...)
		for _, w := range out.Writes {
			n.write(w)
			g.inFlight = append(g.inFlight, w.Then...)
		}
		for _, f := range out.Fetches {
			n.core.Fetched(g.now, f, slices.Clone(n.entries[f.Lo-n.base-1:f.Hi-n.base]))
		}
		g.checkLeader(n)
		if len(out.Writes) == 0 && len(out.Fetches) == 0 {
			return
		}
		if len(out.Writes) > 0 {
			n.core.Persisted(g.now, out.Writes[len(out.Writes)-1].Seq)
		}
	}
}

func (n *groupNode) write(w raft.Write) {
	if w.Hard != (raft.HardState{}) {
		n.hard = w.Hard
	}
	if w.TruncateFrom > 0 {
		n.entries = n.entries[:w.TruncateFrom-n.base-1]
	}
	n.entries = append(slices.Clip(n.entries), w.Entries...)
}

// checkLeader fails the test if a term has two leaders. It also counts campaigns.
func (g *group) checkLeader(n *groupNode) {
	s := n.core.SoftState()
	if s.Role == raft.Leader {
		if other, ok := g.leaders[s.Term]; ok && other != n.id {
			g.t.Fatalf("%v and %v are both leaders of term %d", other, n.id, s.Term)
		}
		g.leaders[s.Term] = n.id
	}
	if s.Role == raft.PreCandidate && n.role != s.Role {
		g.campaigns++
	}
	n.role = s.Role
}

// deliverAll delivers messages until none are in flight.
func (g *group) deliverAll() {
	for len(g.inFlight) > 0 {
		m := g.inFlight[0]
		g.inFlight = g.inFlight[1:]
		if g.drop != nil && g.drop(m) {
			continue
		}
		n := g.nodes[m.To.Node-1]
		n.core.Step(g.now, m)
		g.processOutput(n)
	}
}

// run advances time until done returns true or d has passed. It reports whether done returned true.
func (g *group) run(d time.Duration, done func() bool) bool {
	for end := g.now + d; g.now < end; {
		g.deliverAll()
		if done() {
			return true
		}
		next := slices.MinFunc(g.nodes, func(a, b *groupNode) int { return int(g.deadline(a) - g.deadline(b)) })
		g.now = max(g.now, next.core.Deadline())
		next.core.Wake(g.now)
		g.processOutput(next)
	}
	return false
}

func (g *group) deadline(n *groupNode) time.Duration {
	if n == g.pausedNode {
		return math.MaxInt64
	}
	return n.core.Deadline()
}

// stableLeader returns the leader if all nodes follow it and have committed its whole log, and nil
// otherwise.
func (g *group) stableLeader() *groupNode {
	var leader *groupNode
	for _, n := range g.nodes {
		if s := n.core.Status(); s.Role == raft.Leader && s.Ready && s.Commit == s.Last.Index {
			leader = n
		}
	}
	if leader == nil {
		return nil
	}
	want := leader.core.Status()
	for _, n := range g.nodes {
		if s := n.core.Status(); s.Leader != leader.id || s.Last != want.Last || s.Commit != want.Commit {
			return nil
		}
	}
	return leader
}

// TestLostStateIsDetectedUnderReadLoad checks that the leader notices when a peer's state machine
// has lost its state. The leader must notice even if read requests start heartbeat rounds faster
// than the peer replies to them.
func TestLostStateIsDetectedUnderReadLoad(t *testing.T) {
	g := newGroup(t, initialState{}, initialState{}, initialState{})
	var l *groupNode
	if !g.run(time.Minute, func() bool { l = g.stableLeader(); return l != nil }) {
		t.Fatal("no leader was elected")
	}
	peer := g.nodes[l.id.Node%3].id
	reply := raft.Message{From: peer, To: l.id, Term: l.core.Status().Term}
	for read := range uint64(10) {
		l.core.Read(g.now, read)
		out := l.core.Output()
		if reply.Body != nil {
			l.core.Step(g.now, reply) // reply to the previous round
		}
		if next := l.core.Output(); len(next.Snapshots) > 0 {
			return
		}
		for _, m := range out.Send {
			if b, ok := m.Body.(raft.Heartbeat); ok && m.To == peer {
				reply.Body = raft.HeartbeatReply{Round: b.Round, Stateless: true}
			}
		}
	}
	t.Error("leader sent no snapshot to a stateless peer under read load")
}
