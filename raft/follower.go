package raft

import (
	"fmt"
	"time"
)

// follower is the role of a node that replicates the log of a leader or is waiting for one.
type follower struct {
	leader  PeerID // zero if unknown
	electAt time.Duration
	// cause is the cause of the next campaign. While this node suspects the leader, cause.IsHint
	// returns true.
	cause Cause
	// skipHeartbeatCheckUntil postpones checkHeartbeats after this node has woken up late.
	skipHeartbeatCheckUntil time.Duration
	electionDeferred        bool // electAt has been extended once because this node woke up late
	reads                   readForwarder
	// written holds the stamp of each voter's latest SurveyWritten, once a survey has started.
	written map[PeerID]uint64
}

func (f *follower) step(c *Core, m Message) {
	switch b := m.Body.(type) {
	case Append:
		if f.recordContact(c, m.From) {
			f.handleAppend(c, m, b)
		}
	case Heartbeat:
		if f.recordContact(c, m.From) {
			f.handleHeartbeat(c, m, b)
		}
	case Install:
		if f.recordContact(c, m.From) {
			f.handleInstall(c, m, b)
		}
	case Vote:
		c.handleVote(m, b)
	case TimeoutNow:
		if m.From == f.leader && c.canCampaign() && !c.isStalled() {
			c.campaign(CauseTransfer)
		}
	case ReadIndexReply:
		f.reads.handleReply(c, m.From, f.leader, b)
	case ReadIndex:
		c.replyNow(m, ReadIndexReply{Read: b.Read})
	}
}

// recordContact records a message from the leader and resets the election timer. If the term
// already has a different leader, it fails the node and returns false.
func (f *follower) recordContact(c *Core, from PeerID) bool {
	if f.leader.IsZero() {
		f.leader = from
	}
	if f.leader != from {
		c.fail(fmt.Errorf("%w: %v and %v are both leaders of term %d",
			ErrInconsistent, f.leader, from, c.hardState.Term))
		return false
	}
	c.monitor.recordContact(&c.opt, c.now, c.hardState.Term, f.suspectsLeader())
	f.cause = CauseTimeout
	f.electionDeferred = false
	f.electAt = c.now + c.randomizedTimeout()
	return true
}

// handleAppend implements the receiver's side of AppendEntries (Raft, Figure 2).
func (f *follower) handleAppend(c *Core, m Message, a Append) {
	reply := AppendReply{Session: a.Session, Stateless: c.stateLost}
	if a.Prev.Index < c.log.base.Index {
		// The entry at Prev has been compacted, so its term cannot be compared. Committed entries
		// always match the leader's log, so acknowledge the log up to the commit index.
		reply.OK, reply.Match = true, c.commit
		c.reply(m, reply)
		return
	}
	if !c.log.contains(a.Prev) {
		reply.Prev, reply.Hint = a.Prev.Index, c.log.lastPossibleMatch(a.Prev)
		if c.writeAge() >= slowWriteThreshold {
			// A rejection acknowledges nothing. Without it, a new leader would never find the
			// entries that this node needs to serve reads during the stall.
			c.replyNow(m, reply)
			return
		}
		c.reply(m, reply)
		return
	}
	if !isContiguous(a.Prev, a.Entries, m.Term) {
		return // a correct leader never sends such entries
	}
	for _, e := range a.Entries {
		if c.log.contains(e.Position()) {
			continue
		}
		if e.Index() <= c.commit {
			c.fail(fmt.Errorf("%w: %v tried to overwrite committed entry %d", ErrInconsistent, m.From, e.Index()))
			return
		}
		if e.Index() <= c.log.last {
			c.truncateFrom(e.Index())
		}
		c.appendEntry(e)
	}
	reply.OK, reply.Match = true, a.Prev.Index+Index(len(a.Entries))
	c.commitTo(min(a.Commit, reply.Match))
	c.reply(m, reply)
}

// isContiguous reports whether entries follow prev without gaps, and have nondecreasing terms that
// do not exceed term.
func isContiguous(prev Position, entries []Entry, term Term) bool {
	for _, e := range entries {
		if e.Index() != prev.Index+1 || e.Term() < prev.Term || e.Term() > term {
			return false
		}
		prev = e.Position()
	}
	return true
}

func (f *follower) handleHeartbeat(c *Core, m Message, h Heartbeat) {
	if h.Commit > c.log.last {
		c.fail(fmt.Errorf("%w: this node acknowledged entry %d to the leader, but its log ends at %d",
			ErrLogLost, h.Commit, c.log.last))
		return
	}
	c.commitTo(h.Commit)
	c.writes.retestDisk(&c.opt, c.now)
	if h.Round > 0 {
		c.replyNow(m, HeartbeatReply{Round: h.Round, Stateless: c.stateLost, WantsCommit: c.wantsCommit})
	}
}

// handleInstall accepts a staged snapshot unless the node has already committed entries beyond the
// snapshot's index. Entries after the snapshot are kept only if the log contains the snapshot's
// position.
func (f *follower) handleInstall(c *Core, m Message, i Install) {
	switch {
	case i.Mark.Index <= c.commit && !c.stateLost:
		c.reply(m, AppendReply{Session: i.Session, OK: true, Match: c.commit})
		return
	case c.stateLost && i.Mark.Index < c.log.base.Index:
		return // there would be a gap between the snapshot and the log
	case c.log.contains(i.Mark.Position):
		c.commitTo(i.Mark.Index)
		if c.stateLost {
			c.out.Install = i.Mark
		}
	default:
		c.log.resetTo(i.Mark.Position)
		c.configs = []Config{i.Mark.Config}
		c.commit = i.Mark.Index
		c.out.Install = i.Mark
	}
	c.stateLost = false
	c.reply(m, AppendReply{Session: i.Session, OK: true, Match: i.Mark.Index})
}

// suspect schedules an early election. The election is delayed by grace, which gives a live leader
// time to send a message and thereby cancel it. Each follower adds a delay that grows with its
// rank, so that the followers do not campaign simultaneously.
func (f *follower) suspect(c *Core, cause Cause, grace time.Duration) {
	if f.suspectsLeader() || !c.monitor.spendHint(&c.opt, c.now, c.hardState.Term) {
		return
	}
	f.cause = cause
	c.elections.Hints[cause]++
	f.electAt = min(f.electAt, c.now+grace+c.opt.staggerDelay(f.rank(c)))
}

func (f *follower) suspectsLeader() bool { return f.cause.IsHint() }

// distrustsLeader reports whether the current hint is strong enough to vote for another node. A
// lost connection is always strong enough. Any other hint counts only once the time without contact
// reaches pauseFactor times the leader's longest recent pause.
func (f *follower) distrustsLeader(c *Core) bool {
	return f.suspectsLeader() && (f.cause == CauseConnectionLost || c.monitor.exceedsPauses(c.now, c.hardState.Term))
}

// checkHeartbeats suspects the leader if no message from it has arrived within the heartbeat
// timeout.
//
// If this node runs the check late, it was paused or starved of CPU, and the leader's messages may
// still be in its socket buffers. It then waits for another heartbeat interval. A node that is
// always late falls back to the election timeout. This is the idea of local health in Lifeguard
// (Dadgar, Phillips and Currey, 2018).
func (f *follower) checkHeartbeats(c *Core) {
	suspectAt := f.heartbeatDeadline(c)
	switch {
	case !f.isMonitoringHeartbeats(c) || c.now < suspectAt:
	case c.now > suspectAt+c.opt.Heartbeat:
		f.skipHeartbeatCheckUntil = c.now + c.opt.Heartbeat
	default:
		f.suspect(c, CauseMissedHeartbeats, c.monitor.missedHeartbeatsGrace(&c.opt, c.now, c.hardState.Term))
	}
}

// isMonitoringHeartbeats reports whether missed heartbeats would currently count as a hint.
func (f *follower) isMonitoringHeartbeats(c *Core) bool {
	return !f.leader.IsZero() && !f.suspectsLeader() && !c.opt.IgnoreHints
}

// heartbeatDeadline returns the time at which to suspect the leader unless a message from it
// arrives.
func (f *follower) heartbeatDeadline(c *Core) time.Duration {
	return max(c.monitor.heartbeatDeadline(&c.opt, c.now, c.hardState.Term), f.skipHeartbeatCheckUntil)
}

// rank returns this node's position, in ID order, among the voters other than the leader.
func (f *follower) rank(c *Core) int {
	rank := 0
	for _, p := range c.config().Voters {
		if p.ID != f.leader && p.ID.Compare(c.opt.ID) < 0 {
			rank++
		}
	}
	return rank
}

// wake retries reads and campaigns if the election timer has expired. A node that wakes up late
// extends the timer by one heartbeat interval, but only once. Otherwise, a node that is always late
// would never detect a failure.
func (f *follower) wake(c *Core) {
	f.reads.wake(c, f.leader)
	if c.canCampaign() {
		f.checkHeartbeats(c)
	}
	if c.now < f.electAt {
		return
	}
	if lateness := c.now - f.electAt; lateness > c.opt.Heartbeat && !f.electionDeferred {
		// This node was paused or starved, so the leader's messages may not have been read yet.
		f.electionDeferred = true
		f.electAt = c.now + c.opt.Heartbeat
		return
	}
	if !c.canCampaign() || c.defersCampaign() || c.writes.isSavingHardState() {
		// This node cannot campaign. Forget the leader anyway, so that reads are no longer sent to
		// a node that has failed.
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
		return
	}
	c.campaign(f.cause)
}

func (f *follower) deadline(c *Core) time.Duration {
	d := f.reads.deadline()
	if !c.canCampaign() && f.leader.IsZero() {
		return d
	}
	d = min(d, f.electAt)
	if suspectAt := f.heartbeatDeadline(c); f.isMonitoringHeartbeats(c) && c.now < suspectAt {
		d = min(d, suspectAt)
	}
	return d
}

func (f *follower) flush(c *Core) { f.reads.flush(c, f.leader) }

func (f *follower) exit(c *Core) { f.reads.failAll(c) }
