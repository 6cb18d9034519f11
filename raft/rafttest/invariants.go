package rafttest

import (
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
)

// checker verifies the safety invariants of a World. It determines durability from the contents of
// the simulated disks, independently of the nodes' own state.
type checker struct {
	world       *World
	logHashes   map[raft.Position]uint64 // log hash up to each entry ever written
	leaders     map[raft.Term]raft.PeerID
	votes       map[voteKey]raft.PeerID // durable votes
	commit      raft.Position
	applied     []appliedEntry // applied[i] is the entry at index i+1
	stateHashes map[raft.Index]uint64
	commands    map[uint64]raft.Index // index at which each command was applied
	ackedIndex  raft.Index            // highest index acknowledged to a client

	lastConfigChange time.Duration // last time that any node changed its configuration
}

type voteKey struct {
	voter raft.PeerID
	term  raft.Term
}

type appliedEntry struct {
	term     raft.Term
	checksum uint64
}

func newChecker(w *World) *checker {
	return &checker{
		world:       w,
		logHashes:   map[raft.Position]uint64{},
		leaders:     map[raft.Term]raft.PeerID{},
		votes:       map[voteKey]raft.PeerID{},
		stateHashes: map[raft.Index]uint64{},
		commands:    map[uint64]raft.Index{},
	}
}

func (c *checker) logHashAt(p raft.Position) uint64 {
	logHash, ok := c.logHashes[p]
	if !ok {
		c.world.Fail("snapshot at %+v, but no entry was written at that position", p)
	}
	return logHash
}

// setInitialState records the initial state of the cluster, which is committed and applied by
// definition.
func (c *checker) setInitialState(n *Node, meta raft.SnapshotMeta) {
	c.logHashes[meta.Position] = 0
	c.commit = meta.Position
	c.applied = make([]appliedEntry, meta.Index)
	_, c.stateHashes[meta.Index] = n.machine.Applied()
}

// checkAppend checks log matching (Raft, Figure 3). If two logs contain an entry with the same
// index and term, they must be identical up to that entry.
func (c *checker) checkAppend(n *Node, e raft.Entry, logHash uint64) {
	prev, ok := c.logHashes[e.Position()]
	if !ok {
		c.logHashes[e.Position()] = logHash
	} else if prev != logHash {
		c.world.Fail("log matching: the log of %v differs from another log at or before %+v", n, e.Position())
	}
	if e.Kind() == raft.KindConfig {
		c.checkConfigEntry(n, e)
	}
}

// checkConfigEntry checks that the quorums of consecutive configurations in a log overlap.
func (c *checker) checkConfigEntry(n *Node, e raft.Entry) {
	before, err := n.store.mem.configBefore(e.Index())
	if err == nil {
		var after raft.Config
		after, err = raft.DecodeConfig(e.Index(), e.Data())
		if err == nil &&
			len(before.Voters) > 0 && !quorumsOverlap(before, after) {
			c.world.Fail("%v: configuration %+v does not overlap with the previous configuration %+v", n, after, before)
		}
	}
	if err != nil {
		c.world.Fail("%v: %v", n, err)
	}
}

// quorumsOverlap reports whether the change from before to after guarantees that their quorums
// intersect. That is the case if the voters are the same, or if the change enters or leaves a joint
// configuration.
func quorumsOverlap(before, after raft.Config) bool {
	switch {
	case before.Joint() && after.Joint():
		return sameIDs(before.Voters, after.Voters) && sameIDs(before.Outgoing, after.Outgoing)
	case before.Joint():
		return sameIDs(before.Voters, after.Voters)
	case after.Joint():
		return sameIDs(before.Voters, after.Outgoing)
	}
	return sameIDs(before.Voters, after.Voters)
}

func sameIDs(a, b []raft.Peer) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(p raft.Peer) bool { return !contains(b, p.ID) })
}

func contains(list []raft.Peer, id raft.PeerID) bool {
	return slices.ContainsFunc(list, func(p raft.Peer) bool { return p.ID == id })
}

// checkWrite checks that the durable term never decreases, that a node votes at most once per term,
// and that the log is reset to a snapshot only after the state machine has made it durable.
func (c *checker) checkWrite(n *Node, w raft.Write) {
	if durableIndex := n.machine.Mark().Index; w.Reset.Index > durableIndex {
		c.world.Fail("%v reset its log to index %d, but its state is durable only up to %d",
			n, w.Reset.Index, durableIndex)
	}
	if w.Hard == (raft.HardState{}) {
		return
	}
	if w.Hard.Term < n.observed.term {
		c.world.Fail("durable term of %v decreased from %d to %d", n, n.observed.term, w.Hard.Term)
	}
	n.observed.term = w.Hard.Term
	if w.Hard.Vote.IsZero() {
		return
	}
	key := voteKey{n.id, w.Hard.Term}
	if prev, ok := c.votes[key]; ok && prev != w.Hard.Vote {
		c.world.Fail("%v voted for both %v and %v in term %d", n, prev, w.Hard.Vote, w.Hard.Term)
	}
	c.votes[key] = w.Hard.Vote
}

// checkStart checks the durable state with which a node starts.
func (c *checker) checkStart(n *Node, s raft.State, meta raft.SnapshotMeta) {
	if s.Hard.Term < n.observed.term {
		c.world.Fail("%v restarted in term %d after persisting term %d", n, s.Hard.Term, n.observed.term)
	}
	n.observed.commit = 0
	c.checkRestoredState(n)
	if meta.Index > 0 && meta.Index > s.Last && !meta.Installed {
		c.world.Fail("%v restarted with state at index %d, but its log ends at %d", n, meta.Index, s.Last)
	}
}

// checkIteration checks a node after one iteration of its event loop.
func (c *checker) checkIteration(n *Node) {
	prevState := n.softState
	n.softState = n.engine.SoftState()
	status, applied := n.engine.Status()
	if n.softState != prevState {
		c.checkSoftState(n, prevState, status)
	}
	if status.Commit > n.observed.commit {
		c.checkCommit(n, prevState, status)
	}
	if status.Commit < n.observed.commit || applied < n.observed.applied {
		c.world.Fail("%v regressed: commit index is %d (was %d), applied index is %d (was %d)",
			n, status.Commit, n.observed.commit, applied, n.observed.applied)
	}
	if prevState.Role == raft.Leader && n.softState.Role == raft.Leader && prevState.Term == n.softState.Term &&
		status.Last.Index < n.observed.lastIndex {
		c.world.Fail("leader append-only: the log of %v ends at %d (was %d)",
			n, status.Last.Index, n.observed.lastIndex)
	}
	if n.softState.Role == raft.Leader && prevState == n.softState && status.Stateless &&
		status.Last.Index > n.observed.lastIndex {
		c.world.Fail("stateless leader %v accepted a request", n)
	}
	if status.Stable < status.Last.Index { // a leader with a stalled disk starts a transfer by itself
		n.observed.transferDeadline = max(n.observed.transferDeadline, n.Clock()+c.world.opt.Core.ElectionTimeout)
	}
	if !status.Transfer.IsZero() && !status.Stateless && n.clock.read(c.world.now) >= n.observed.transferDeadline {
		c.world.Fail("%v is still transferring leadership to %v after the timeout", n, status.Transfer)
	}
	n.observed.record(status, applied)
	c.world.trace.mix(uint64(n.softState.Term), uint64(n.softState.Role), uint64(status.Commit),
		uint64(status.Last.Index))
}

// checkSoftState checks a change of role, term, leader or configuration.
func (c *checker) checkSoftState(n *Node, prevState raft.SoftState, s raft.Status) {
	w := c.world
	if n.softState.Term < prevState.Term {
		w.Fail("term of %v decreased from %d to %d", n, prevState.Term, n.softState.Term)
	}
	if n.softState.Role != prevState.Role {
		w.coverage.hit(transitionEvent(prevState.Role, n.softState.Role))
	}
	w.trace.record(w.now, n, "becomes", formatSoftState(n.softState))
	if n.softState.Config != prevState.Config {
		c.lastConfigChange = w.now
		c.checkReconfigure(n, prevState, s)
	}
	if n.softState.Role == raft.Leader && (prevState.Role != raft.Leader || prevState.Term != n.softState.Term) {
		c.checkElection(n, s)
	}
}

// checkReconfigure checks that a leader changes the configuration only after it has committed both
// an entry of its own term and the previous configuration.
func (c *checker) checkReconfigure(n *Node, prevState raft.SoftState, s raft.Status) {
	if n.softState.Role != raft.Leader || prevState.Role != raft.Leader || prevState.Term != n.softState.Term {
		return
	}
	if !s.Ready || s.Commit < n.observed.config.Index {
		c.world.Fail("%v changed the configuration to %+v from %+v too early (commit index %d, ready %v)",
			n, s.Config, n.observed.config, s.Commit, s.Ready)
	}
	switch {
	case s.Config.Joint():
		c.world.coverage.hit(coverEnteredJoint)
	case n.observed.config.Joint():
		c.world.coverage.hit(coverLeftJoint)
	}
}

// checkElection checks election safety, based on the durable votes, and leader completeness.
func (c *checker) checkElection(n *Node, s raft.Status) {
	w := c.world
	if other, ok := c.leaders[s.Term]; ok && other != n.id {
		w.Fail("election safety: %v and %v are both leaders in term %d", other, n, s.Term)
	}
	c.leaders[s.Term] = n.id
	if s.Stateless {
		w.coverage.hit(coverStatelessLeader)
	}
	durableConfig, err := n.store.mem.config()
	if err != nil {
		w.Fail("%v: %v", n, err)
	}
	voted := func(id raft.PeerID) bool { return c.votes[voteKey{id, s.Term}] == n.id }
	if !hasQuorum(s.Config, voted) && !hasQuorum(durableConfig, voted) {
		w.Fail("%v is leader in term %d without a quorum of durable votes in %+v", n, s.Term, s.Config)
	}
	log := n.store.mem
	if s.Last.Index < c.commit.Index || (!log.covers(c.commit) && c.commit.Index <= log.last()) {
		w.Fail("leader completeness: the log of %v, leader in term %d, ends at %+v and lacks committed entry %+v",
			n, s.Term, s.Last, c.commit)
	}
}

// checkCommit checks that a newly committed entry is from the leader's term and is durable on a
// quorum.
func (c *checker) checkCommit(n *Node, prevState raft.SoftState, s raft.Status) {
	if s.Commit <= c.commit.Index {
		return
	}
	w := c.world
	if prevState.Role != raft.Leader {
		w.Fail("non-leader %v committed index %d, but leaders have committed only up to %d",
			n, s.Commit, c.commit.Index)
		return
	}
	p := raft.Position{Index: s.Commit, Term: prevState.Term}
	durable := func(id raft.PeerID) bool { return w.nodes[id] != nil && w.nodes[id].store.mem.covers(p) }
	if !hasQuorum(s.Config, durable) && !hasQuorum(n.observed.config, durable) {
		w.Fail("%v committed %+v, which is not durable on a quorum of %+v", n, p, s.Config)
	}
	c.commit = p
}

// hasQuorum is deliberately independent of [raft.Config.HasQuorum]. If the checker called that
// method, a bug in it would affect the nodes and the checker alike, and would go undetected.
func hasQuorum(c raft.Config, pred func(raft.PeerID) bool) bool {
	return hasMajority(c.Voters, pred) && (!c.Joint() || hasMajority(c.Outgoing, pred))
}

func hasMajority(voters []raft.Peer, pred func(raft.PeerID) bool) bool {
	n := 0
	for _, p := range voters {
		if pred(p.ID) {
			n++
		}
	}
	return n > len(voters)/2
}
