package rafttest

import "github.com/lockd/lockd/raft"

// checkSend checks that the state on which a message depends is durable when the message is sent.
func (c *checker) checkSend(n *Node, m raft.Message) {
	w := c.world
	w.trace.record(w.now, n, "sends", m)
	mem := n.store.mem
	switch b := m.Body.(type) {
	case raft.Vote:
		if b.Pre {
			return
		}
		c.checkVoteDurable(n, m.Term, n.id)
	case raft.VoteReply:
		switch {
		case b.Pre:
			return // a PreVote reply depends on no durable state
		case b.Granted:
			c.checkVoteDurable(n, m.Term, m.To)
		}
	case raft.AppendReply:
		if !b.OK {
			return // a rejection acknowledges nothing
		}
		if m.Term == mem.hard.Term && b.Match > mem.last() {
			w.Fail("%v acknowledged index %d, but its log is durable only up to %d", n, b.Match, mem.last())
		}
	case raft.TimeoutNow:
		c.checkTimeoutNow(n, m)
	case raft.ReadIndex, raft.HeartbeatReply, raft.Survey:
		return // these messages promise nothing that must survive a crash
	case raft.ReadIndexReply:
		if !b.OK {
			return
		}
	}
	if m.Term > mem.hard.Term {
		w.Fail("%v sent a message in term %d, but its durable term is %d", n, m.Term, mem.hard.Term)
	}
}

// checkTimeoutNow checks that the target of a leadership transfer has the leader's entire log. A
// leader that is leaving the configuration is exempt, because it picks the most up-to-date voter
// available.
func (c *checker) checkTimeoutNow(n *Node, m raft.Message) {
	status, _ := n.engine.Status()
	last := status.Last
	if config := status.Config; config.Index == last.Index && !config.Joint() && n.store.mem.last() < last.Index {
		// In the same iteration, the leader sent TimeoutNow and then appended the entry that leaves
		// the joint configuration. The target cannot have that entry, so exclude it.
		last.Index--
	}
	if status.Transfer == m.To && !c.world.nodes[m.To].store.mem.covers(last) {
		c.world.Fail("%v transferred leadership to %v, which lacks entry %+v", n, m.To, last)
	}
}

// checkVoteDurable checks that a vote is durable when it is sent. A higher durable term is also
// sufficient, because the node can then never vote in this term again.
func (c *checker) checkVoteDurable(n *Node, term raft.Term, to raft.PeerID) {
	key := voteKey{n.id, term}
	prev, ok := c.votes[key]
	if !ok && n.store.mem.hard.Term > term {
		c.votes[key] = to
		return
	}
	if prev != to {
		c.world.Fail("%v voted for %v in term %d, but its durable vote is for %v", n, to, term, prev)
	}
}

// checkApply checks state machine safety (Raft, Figure 3). All nodes must apply the same entries in
// order and without gaps. Each entry must be committed, and durable on the node that applies it.
func (c *checker) checkApply(n *Node, b raft.Batch) {
	w := c.world
	applied, _ := n.machine.Applied()
	for i, e := range b.Entries {
		if e.Index() != applied.Index+1+raft.Index(i) {
			w.Fail("%v applied entry %d after entry %d", n, e.Index(), applied.Index+raft.Index(i))
			return
		}
		if e.Index() > n.store.mem.last() && !w.opt.Engine.ApplyEarly {
			w.Fail("%v applied entry %d, but its log is durable only up to %d", n, e.Index(), n.store.mem.last())
		}
		c.recordApplied(n, e)
	}
	last := b.Entries[len(b.Entries)-1].Index()
	if last > c.commit.Index {
		w.Fail("%v applied entry %d, but the commit index is %d", n, last, c.commit.Index)
	}
	if b.Config.Index > last {
		w.Fail("%v applied entries up to %d with the configuration from later entry %d", n, last, b.Config.Index)
	}
}

// recordApplied checks that the entry applied at an index is the same on all nodes, and that no
// command is applied at two indexes.
func (c *checker) recordApplied(n *Node, e raft.Entry) {
	entry := appliedEntry{e.Term(), entryChecksum(e)}
	switch i := int(e.Index()); {
	case i <= len(c.applied):
		if c.applied[i-1] != entry {
			c.world.Fail("state machine safety: %v applied a different entry at index %d: %v", n, i, e)
		}
		return
	case i > len(c.applied)+1:
		c.world.Fail("%v applied entry %d before any node applied entry %d", n, i, len(c.applied)+1)
		return
	}
	c.applied = append(c.applied, entry)
	if e.Kind() != raft.KindCommand {
		return
	}
	if id, ok := c.world.opt.CommandID(e.Data()); ok {
		if index, duplicate := c.commands[id]; duplicate {
			c.world.Fail("command %d was applied at both index %d and index %d", id, index, e.Index())
		}
		c.commands[id] = e.Index()
	}
}

// checkStateHash checks that applying the same log produces the same state on all nodes.
func (c *checker) checkStateHash(n *Node) {
	pos, hash := n.machine.Applied()
	prev, ok := c.stateHashes[pos.Index]
	if !ok {
		c.stateHashes[pos.Index] = hash
	} else if prev != hash {
		c.world.Fail("state of %v at index %d differs from that of another node", n, pos.Index)
	}
}

// checkRestoredState checks that a state loaded from a snapshot or from disk equals the state that
// a node produced at that index.
func (c *checker) checkRestoredState(n *Node) {
	pos, hash := n.machine.Applied()
	if pos.Index == 0 {
		return
	}
	if prev, ok := c.stateHashes[pos.Index]; !ok || prev != hash {
		c.world.Fail("%v restored a state at index %d that no node produced", n, pos.Index)
	}
}

// checkProposalResult checks that an acknowledged command was applied at the reported position.
func (c *checker) checkProposalResult(n *Node, r *raft.Request, data []byte) {
	want := entryChecksum(raft.NewEntry(r.At, raft.KindCommand, data))
	if i := int(r.At.Index); i == 0 || i > len(c.applied) || c.applied[i-1] != (appliedEntry{r.At.Term, want}) {
		c.world.Fail("%v acknowledged a command at %+v, but it was not applied there", n, r.At)
	}
	c.ackedIndex = max(c.ackedIndex, r.At.Index)
}

// minReadIndex returns the lowest index that a linearizable read starting now may observe.
func (c *checker) minReadIndex() raft.Index { return max(c.commit.Index, c.ackedIndex) }

// checkReadResult checks that a read observes all entries that were committed when it started.
func (c *checker) checkReadResult(n *Node, minIndex raft.Index, r *raft.Request) {
	pos, _ := n.machine.Applied()
	if r.At.Index < minIndex || pos.Index < r.At.Index {
		c.world.Fail("stale read: %v returned index %d with state at %d, but %d was committed before the read started",
			n, r.At.Index, pos.Index, minIndex)
	}
}
