package raft

import (
	"fmt"
	"math"
	"time"
)

// never is the deadline of a timer that is not set.
const never = time.Duration(math.MaxInt64)

// Core implements the Raft algorithm for one node. It is a deterministic state machine with no
// clock, goroutines, external randomness or I/O. The caller passes it messages, requests and the
// current time. After each input or batch of inputs, the caller must call Output and perform the
// resulting work. A Core is not safe for concurrent use.
//
// Times are readings of a monotonic clock with an arbitrary origin, taken after the corresponding
// input arrived. The caller must deliver all pending messages before it calls Wake. A node that was
// paused then processes the leader's heartbeats before it acts on an expired timeout.
type Core struct {
	opt       Options
	now       time.Duration
	hardState HardState
	writes    writeTracker
	log       raftLog
	commit    Index
	role      role
	// configs holds the configurations in log order. The first one is committed or was in effect at
	// the log's base, and the last one is in effect now. Truncating the log removes configurations
	// from the end.
	configs []Config
	// stateLost reports that the state machine has lost its state and is waiting for a snapshot.
	stateLost   bool
	wantsCommit bool // see SetWantsCommit
	monitor     leaderMonitor
	// blockedSince is the start of the oldest unfinished work other than log writes, or never. The
	// Engine sets it.
	blockedSince time.Duration
	appliesEarly bool // see EngineOptions.ApplyEarly
	startedAt    time.Duration
	// ledUntil is the last time at which this node was the leader.
	ledUntil   time.Duration
	elections  Elections
	lastRound  uint64 // counter that numbers campaigns, heartbeats and read requests
	rng        uint64
	entryArena []byte // shared buffer for new entries; see allocEntry
	out        Output
}

// role is the behavior of a follower, candidate or leader. Each role owns the state that must be
// discarded when the role ends. All role changes go through Core.become.
type role interface {
	// step handles a message that has passed Core.checkTerm.
	step(c *Core, m Message)
	// wake handles expired timers.
	wake(c *Core)
	// deadline returns the time at which wake must be called next.
	deadline(c *Core) time.Duration
	// flush adds batched work to c.out at the end of a batch of inputs.
	flush(c *Core)
	// exit is called when the role ends.
	exit(c *Core)
}

// NewCore returns a Core that resumes from the stored state s. The meta argument describes the last
// entry that the state machine has applied. If the log has been compacted past that entry, the node
// cannot apply entries until it receives a snapshot.
//
// NewCore returns an error if opt is invalid, if a stored configuration is corrupt, or if the log
// does not match meta. In the last case, the error wraps ErrLogLost or ErrInconsistent.
func NewCore(now time.Duration, opt Options, s State, meta SnapshotMeta) (*Core, error) {
	opt, err := opt.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Core{opt: opt, now: now, hardState: s.Hard, log: newLog(s), rng: opt.Seed, lastRound: opt.FirstRound}
	c.startedAt, c.blockedSince = now, never
	if err := c.reconcile(s, meta); err != nil {
		return nil, err
	}
	// A node that has just started has no known leader, so it need not wait for a full election
	// timeout. If a live leader exists, the PreVote is rejected.
	delay := opt.heartbeatTimeout() + c.randDuration(opt.heartbeatTimeout())
	if v := c.config().Voters; len(v) == 1 && len(c.config().Outgoing) == 0 && v[0].ID == opt.ID {
		delay = 0
	}
	c.role = &follower{electAt: c.now + delay}
	return c, nil
}

// reconcile initializes the commit index and the configurations from the log and the position of
// the state machine. It returns an error if the two do not match.
func (c *Core) reconcile(s State, meta SnapshotMeta) error {
	c.configs = []Config{meta.Config}
	switch {
	case meta.Index > s.Last && meta.Installed,
		meta.Index >= s.Base.Index && meta.Installed && !c.log.contains(meta.Position):
		// The process crashed after installing a snapshot but before resetting the log. Complete
		// the reset.
		c.log.resetTo(meta.Position)
		c.commit = meta.Index
		return nil
	case meta.Index > s.Last:
		return fmt.Errorf("%w: state machine is at entry %d, but the log ends at %d", ErrLogLost, meta.Index, s.Last)
	case meta.Index < s.Base.Index:
		c.stateLost = true
		c.configs = []Config{s.Base.Config}
		c.commit = s.Base.Index
	case !c.log.contains(meta.Position):
		t, _ := c.log.term(meta.Index)
		return fmt.Errorf("%w: state machine is at entry %d with term %d, but the log has term %d",
			ErrInconsistent, meta.Index, meta.Term, t)
	default:
		c.commit = meta.Index
	}
	for _, e := range s.Configs {
		if e.Index() <= c.configs[0].Index {
			continue
		}
		config, err := DecodeConfig(e.Index(), e.Data())
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index(), err)
		}
		c.configs = append(c.configs, config)
	}
	return nil
}

// Step handles a message from a peer. It ignores messages that are addressed to another node or
// have a body that peers never send.
func (c *Core) Step(now time.Duration, m Message) {
	c.advanceClock(now)
	if m.To != c.opt.ID || m.From == c.opt.ID || m.From.IsZero() {
		return
	}
	if s, ok := m.Body.(Survey); ok {
		c.handleSurvey(m, s)
	} else if c.checkTerm(m) {
		c.role.step(c, m)
	}
}

// Wake advances the clock to now and handles expired timers.
func (c *Core) Wake(now time.Duration) {
	c.advanceClock(now)
	c.role.wake(c)
}

// Deadline returns the time at which Wake must be called next. If no timer is set, it returns a
// time far in the future.
func (c *Core) Deadline() time.Duration { return c.role.deadline(c) }

// Persisted reports that all writes up to and including sequence number seq are durable.
func (c *Core) Persisted(now time.Duration, seq uint64) {
	c.advanceClock(now)
	if c.writes.savesHardState(seq) {
		c.extendElection(c.writeAge())
	}
	if c.log.hasDataUpTo(seq) {
		c.writes.wasStalled = c.diskStalled()
	}
	c.writes.confirm(c.now, seq)
	c.log.confirm(seq)
	c.log.evict(c.opt.CacheBytes, c.opt.CacheEntries)
	switch r := c.role.(type) {
	case *candidate:
		r.tallyVotes(c)
	case *leader:
		r.handlePersisted(c)
	}
}

// Compacted reports that the Storage has discarded the entries up to and including base.
func (c *Core) Compacted(base Position) {
	c.log.compactTo(base)
	for len(c.configs) > 1 && c.configs[1].Index <= base.Index {
		c.configs = c.configs[1:]
	}
}

// Suspect passes a hint that peer may have failed. If peer is the leader, this node starts its next
// PreVote early. The hint has no other effect. It is ignored if Options.IgnoreHints is set.
//
// The cause must be CauseConnectionLost or CauseSuspicion. CauseSuspicion is ignored as long as
// heartbeats from the leader are arriving.
func (c *Core) Suspect(now time.Duration, peer PeerID, cause Cause) {
	c.advanceClock(now)
	f, ok := c.role.(*follower)
	switch {
	case !ok || f.leader != peer || c.opt.IgnoreHints:
	case cause == CauseConnectionLost:
		f.suspect(c, cause, c.opt.disconnectGrace())
	case c.now >= c.monitor.lastContact+c.opt.heartbeatTimeout():
		f.suspect(c, cause, c.monitor.missedHeartbeatsGrace(&c.opt, c.now, c.hardState.Term))
	}
}

// PeerDown reports that the process of peer has definitely exited. If peer is the leader, this node
// campaigns as soon as the other voters have had time to detect the failure too. Unlike Suspect,
// PeerDown does not wait to see whether another heartbeat arrives.
func (c *Core) PeerDown(now time.Duration, peer PeerID) {
	c.Suspect(now, peer, CauseConnectionLost)
	if f, ok := c.role.(*follower); ok && f.leader == peer && f.cause == CauseConnectionLost {
		f.electAt = min(f.electAt, c.now+c.opt.heartbeats(peerDownGraceHeartbeats)+c.opt.staggerDelay(f.rank(c)))
	}
}

// advanceClock sets the current time, which never moves backward.
func (c *Core) advanceClock(now time.Duration) { c.now = max(c.now, now) }

// checkTerm compares the term of m with the current term, and reports whether the role should
// handle m. It is the only place that handles stale and newer terms.
func (c *Core) checkTerm(m Message) bool {
	switch {
	case m.Term == 0:
		return false
	case m.Term > c.hardState.Term:
		return c.handleNewerTerm(m)
	case m.Term < c.hardState.Term:
		c.rejectStaleTerm(m)
		return false
	}
	return true
}

func (c *Core) handleNewerTerm(m Message) bool {
	switch b := m.Body.(type) {
	case Vote:
		if b.Pre {
			return true
		}
		if !b.Transfer && c.hasLiveLeader() {
			// A node that has lost contact with a live leader must not disrupt that leader (thesis,
			// section 4.2.3).
			return false
		}
	case VoteReply:
		if b.Pre && b.Granted {
			return true // a granted PreVote carries the proposed term, which has not started yet
		}
	case Append, Heartbeat, Install:
		c.adoptTerm(m.Term, m.From)
		return true
	}
	c.adoptTerm(m.Term, PeerID{})
	return true
}

// rejectStaleTerm replies to a message from an earlier term with the current term. Without this
// reply, a node whose term is higher than the leader's could never rejoin the cluster.
func (c *Core) rejectStaleTerm(m Message) {
	switch b := m.Body.(type) {
	case Append:
		c.reply(m, AppendReply{Session: b.Session, Prev: b.Prev.Index, Stateless: c.stateLost})
	case Heartbeat, Install:
		c.reply(m, AppendReply{})
	case Vote:
		c.reply(m, VoteReply{Pre: b.Pre, Round: b.Round})
	}
}

// adoptTerm moves to a newer term and becomes a follower. The leader argument is zero if the leader
// of that term is unknown.
func (c *Core) adoptTerm(term Term, leader PeerID) {
	c.setHardState(HardState{Term: term})
	c.become(&follower{leader: leader, electAt: c.now + c.randomizedTimeout()})
}

func (c *Core) become(r role) {
	old := c.role
	c.role = r
	old.exit(c)
}

func (c *Core) setHardState(h HardState) {
	c.hardState = h
	c.writes.hardStateDirty = true
}

// hasLiveLeader reports whether this node is the leader, or follows one and has no evidence that it
// has failed.
func (c *Core) hasLiveLeader() bool {
	switch r := c.role.(type) {
	case *leader:
		return true
	case *follower:
		return !r.leader.IsZero() && !r.distrustsLeader(c) && !c.leaderTimedOut()
	}
	return false
}

// countEarlyVote counts a granted PreVote if it would have been rejected without a hint.
func (c *Core) countEarlyVote() {
	var cause Cause
	switch r := c.role.(type) {
	case *candidate:
		cause = r.cause
	case *follower:
		cause = r.cause
	}
	if c.effectiveCause(cause).IsHint() {
		c.elections.EarlyVotes++
	}
}

// leaderTimedOut reports whether the election timeout has passed since the last leader contact.
func (c *Core) leaderTimedOut() bool { return c.now >= c.monitor.lastContact+c.opt.ElectionTimeout }

// effectiveCause returns the cause under which a campaign or vote is counted. Once the election
// timeout has expired, the node would act even without a hint, so the cause is then CauseTimeout.
func (c *Core) effectiveCause(cause Cause) Cause {
	if cause.IsHint() && c.leaderTimedOut() {
		return CauseTimeout
	}
	return cause
}

// handleVote responds to a vote request (Raft, section 5.4.1). A PreVote does not change the term
// or the vote (thesis, section 9.6).
func (c *Core) handleVote(m Message, v Vote) {
	last := c.log.lastPosition()
	upToDate := v.Last.Term > last.Term || (v.Last.Term == last.Term && v.Last.Index >= last.Index)
	if v.Pre {
		reply := VoteReply{
			Pre:     true,
			Round:   v.Round,
			Granted: m.Term > c.hardState.Term && upToDate && !c.hasLiveLeader(),
		}
		if reply.Granted && (c.writes.isSavingHardState() || c.diskStalled()) {
			// A real vote would have to wait for the disk. Another term would only cancel the
			// election that is in progress, and so could a rejection.
			return
		}
		term := c.hardState.Term
		if reply.Granted {
			term = m.Term
			c.countEarlyVote()
		}
		c.send(Message{To: m.From, Term: term, Body: reply})
		return
	}
	role, leader := c.roleAndLeader()
	canVote := c.hardState.Vote.IsZero() && role != Leader && leader.IsZero()
	grant := upToDate && (canVote || c.hardState.Vote == m.From)
	if grant && canVote {
		c.setHardState(HardState{c.hardState.Term, m.From})
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
	}
	c.reply(m, VoteReply{Round: v.Round, Granted: grant})
}

// config returns the current configuration, which is the latest one in the log, committed or not.
func (c *Core) config() Config { return c.configs[len(c.configs)-1] }

// canCampaign reports whether this node may start an election. A voter that is being removed may
// still campaign until its removal is committed, because it may be the only node that has the new
// configuration entry (thesis, section 4.2.2).
func (c *Core) canCampaign() bool {
	n := len(c.configs) - 1
	voter := c.configs[n].IsVoter(c.opt.ID) ||
		(n > 0 && c.configs[n].Index > c.commit && c.configs[n-1].IsVoter(c.opt.ID))
	return voter && !c.log.pendingReset
}

// appendEntry appends e to the log. If e holds a configuration, it takes effect immediately.
func (c *Core) appendEntry(e Entry) {
	c.log.append(e)
	if e.Kind() != KindConfig {
		return
	}
	config, err := DecodeConfig(e.Index(), e.Data())
	if err != nil {
		c.fail(fmt.Errorf("entry %d: %w", e.Index(), err))
		return
	}
	c.configs = append(c.configs, config)
}

// truncateFrom removes the entries from index i onward, along with their configurations.
func (c *Core) truncateFrom(i Index) {
	c.log.truncateFrom(i)
	for len(c.configs) > 1 && c.configs[len(c.configs)-1].Index >= i {
		c.configs = c.configs[:len(c.configs)-1]
	}
}

func (c *Core) commitTo(i Index) { c.commit = max(c.commit, min(i, c.log.last)) }

// fail records a fatal error. The caller must not use the Core after it has received that error.
func (c *Core) fail(err error) {
	if c.out.Fatal == nil {
		c.out.Fatal = err
	}
}

// send queues a message that does not depend on any pending write.
func (c *Core) send(m Message) {
	m.From = c.opt.ID
	c.out.Send = append(c.out.Send, m)
}

// reply queues a reply to m in the current term. The reply is sent once all earlier state changes
// are durable.
func (c *Core) reply(m Message, b Body) {
	c.sendAfterWrite(Message{To: m.From, Term: c.hardState.Term, Body: b})
}

// replyNow queues a reply that does not wait for the disk. It may claim only that this node has not
// seen a later term. That holds even if the current term is not durable yet, because the durable
// term is never higher.
func (c *Core) replyNow(m Message, b Body) {
	c.send(Message{To: m.From, Term: c.hardState.Term, Body: b})
}

// sendAfterWrite queues a message that is sent once all earlier state changes are durable.
func (c *Core) sendAfterWrite(m Message) {
	m.From = c.opt.ID
	c.out.sendAfterWrite = append(c.out.sendAfterWrite, m)
}

// randDuration returns a pseudorandom duration in [0, n). It uses SplitMix64 (Steele, Lea and
// Flood, 2014).
func (c *Core) randDuration(n time.Duration) time.Duration {
	c.rng += 0x9e3779b97f4a7c15
	z := c.rng
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	z ^= z >> 31
	return time.Duration(z % uint64(n))
}

// randomizedTimeout returns a random election timeout in [ElectionTimeout, 2*ElectionTimeout).
func (c *Core) randomizedTimeout() time.Duration {
	return c.opt.ElectionTimeout + c.randDuration(c.opt.ElectionTimeout)
}
