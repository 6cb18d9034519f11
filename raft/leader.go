package raft

import (
	"slices"
	"sort"
	"time"
)

// leader is the role of the node that replicates its log to the cluster.
type leader struct {
	// noopIndex is the index of this leader's first entry. Until that entry is committed, the
	// leader's commit index may be stale (Raft, section 8).
	noopIndex Index
	peers     []*progress // all members of the configuration, sorted by ID
	voters    []*progress // the peers in Config.Voters
	outgoing  []*progress // the peers in Config.Outgoing
	self      *progress   // nil if the leader is not in the configuration
	round     uint64      // the most recent heartbeat round
	// heartbeatAt is the time of the next periodic heartbeat. Additional rounds for reads do not
	// change it.
	heartbeatAt time.Duration
	// checkDeferredAt is the last time that the quorum check was deferred because this node woke up
	// late.
	checkDeferredAt time.Duration
	// catchUpIndex is the index that a peer must reach to count as caught up. It is the last log
	// index at the time of the most recent periodic heartbeat.
	catchUpIndex Index
	// notifyAt is the time at which to send a commit index that no Append has carried yet. It is
	// zero if there is no such index.
	notifyAt time.Duration
	stall    leaderStall
	reads    readQueue
	transfer struct {
		to        PeerID
		expiresAt time.Duration
		// maxExpiresAt limits the wait for slow writes. It is zero unless Core.Transfer was called.
		maxExpiresAt time.Duration
	}
	// uncommittedBytes is the size of this term's uncommitted proposals. uncommittedRanges breaks
	// that size down by log range.
	uncommittedBytes  int
	uncommittedRanges []proposalRange
}

// proposalRange is the total size of a range of proposals that ends at index last.
type proposalRange struct {
	last  Index
	bytes int
}

// newLeader returns the leader role and appends a no-op entry. Committing that entry also commits
// the entries of earlier terms (Raft, section 5.4.2).
func newLeader(c *Core) *leader {
	l := &leader{heartbeatAt: c.now, checkDeferredAt: c.now - c.opt.ElectionTimeout}
	l.stall.committedAt = c.now
	l.noopIndex = c.log.last + 1
	l.updatePeers(c)
	c.appendEntry(NewEntry(Position{l.noopIndex, c.hardState.Term}, KindNoop, nil))
	return l
}

// updatePeers rebuilds the peer lists from the current configuration. Existing peers keep their
// progress.
func (l *leader) updatePeers(c *Core) {
	config := c.config()
	old := l.peers
	l.peers, l.self = nil, nil
	for _, peer := range config.Peers() {
		p := findProgress(old, peer.ID)
		if p == nil {
			p = &progress{id: peer.ID, session: max(config.Index, 1), next: c.log.last + 1, lastContact: c.now}
		}
		if peer.ID == c.opt.ID {
			l.self, p.match = p, c.log.stableIndex()
		}
		l.peers = append(l.peers, p)
	}
	for _, p := range l.peers {
		p.isVoter = config.IsVoter(p.id)
	}
	l.voters, l.outgoing = selectProgress(l.peers, config.Voters), selectProgress(l.peers, config.Outgoing)
}

// findProgress returns the progress of id in a list that is sorted by ID, or nil.
func findProgress(list []*progress, id PeerID) *progress {
	n := sort.Search(len(list), func(k int) bool { return list[k].id.Compare(id) >= 0 })
	if n < len(list) && list[n].id == id {
		return list[n]
	}
	return nil
}

// selectProgress returns the progress of each of the given peers.
func selectProgress(list []*progress, peers []Peer) []*progress {
	out := make([]*progress, 0, len(peers))
	for _, p := range peers {
		out = append(out, findProgress(list, p.ID))
	}
	return out
}

func (l *leader) step(c *Core, m Message) {
	if v, ok := m.Body.(Vote); ok {
		c.handleVote(m, v)
		return
	}
	p := findProgress(l.peers, m.From)
	if p == nil {
		return // nodes outside the configuration receive neither entries nor read indexes
	}
	if r, ok := m.Body.(ReadIndex); ok {
		l.handleRead(c, readRequest{from: m.From, id: r.Read}) // Read is the request number
		return
	}
	if c.now > p.lastContact+c.opt.heartbeatTimeout() {
		p.replyWait.recordGap(c.now)
	}
	p.lastContact = c.now
	switch b := m.Body.(type) {
	case AppendReply:
		if b.Session == p.session { // ignore replies from other replication sessions
			l.handleAppendReply(c, p, b)
			p.replyWait.recordReply(c.now, len(p.window.appends) > 0)
		}
	case HeartbeatReply:
		if b.Round > p.stateLostRound { // an older reply may predate a snapshot
			p.updateHasState(!b.Stateless, b.Round)
		}
		p.ackedRound, p.wantsCommit = max(p.ackedRound, min(b.Round, l.round)), b.WantsCommit
		p.roundTrip.stop(b.Round, c.now)
		l.reads.advance(c, l)
		l.retryStalled(c, p)
		l.maybeTransfer(c)
	}
}

// handleAppendReply handles the reply to an Append or a snapshot.
func (l *leader) handleAppendReply(c *Core, p *progress, r AppendReply) {
	p.updateHasState(!r.Stateless, l.round)
	if !r.OK {
		l.handleRejection(c, p, r)
		return
	}
	if r.Match > c.log.last {
		return // a correct peer cannot acknowledge more than it was sent
	}
	p.updateMatch(r.Match)
	switch {
	case p.state == stateProbing:
		p.becomeReplicating()
	case p.state == stateInstalling && p.match >= max(c.log.base.Index, p.snapshot.index):
		p.becomeReplicating()
		p.snapshot.requested = p.stateLost && p.snapshot.requested
	}
	if l.isCaughtUp(p) {
		p.retainLog = false
	}
	l.maybeCommit(c)
	// Committing a configuration may have made this node step down.
	if c.role == role(l) {
		l.maybeTransfer(c)
	}
}

// handleRejection moves the peer's next index back after a rejected Append. It ignores stale
// rejections.
func (l *leader) handleRejection(c *Core, p *progress, r AppendReply) {
	switch {
	case p.state == stateReplicating && r.Prev > p.match:
		p.becomeProbing() // an Append was lost; resume after the last acknowledged entry
	case p.state == stateProbing && r.Prev == p.next-1:
		p.next = max(p.match, min(r.Prev-1, c.log.lastPossibleMatch(r.Hint).Index)) + 1
		p.probePending = false
	}
}

// retryStalled resumes replication to a peer that replies to heartbeats but has not acknowledged an
// Append or a snapshot in time.
func (l *leader) retryStalled(c *Core, p *progress) {
	cutoff := c.now - 2*c.opt.Heartbeat
	if p.snapshot.requested && p.snapshot.sent && c.now >= p.snapshot.retryAt {
		// Either the acknowledgment was lost or the peer lost the snapshot. Probe to find out.
		p.snapshot.requested = false
		if p.state == stateInstalling {
			p.probeFrom(p.snapshot.index + 1)
		}
	}
	switch {
	case p.state == stateProbing && p.probedAt <= cutoff:
		p.probePending = false
	case p.state == stateReplicating && p.window.isOverdue(cutoff):
		// The last Append may have been lost, and the peer cannot detect that without a later one.
		// Send an empty Append as a probe. If the last entry sent has been compacted since, the
		// peer needs a snapshot instead.
		prev := p.next - 1
		t, ok := c.log.term(prev)
		if !ok {
			p.becomeProbing()
			return
		}
		// A peer with a stalled disk still receives entries, so that it can apply them. Only the
		// size of the window limits them, because this rate of Appends is low.
		var entries []Entry
		if p.window.bytes < c.opt.MaxInflightBytes && l.diskStall(c, p) > 0 {
			entries = c.log.slice(p.next, c.log.last, c.opt.MaxAppendBytes)
		}
		if entries != nil {
			l.sendEntries(c, p, Position{prev, t}, entries)
		} else {
			l.sendAppend(c, p, Position{prev, t}, nil)
		}
		p.window.appends[0].sentAt = c.now
	}
}

// handlePersisted updates the leader's own progress after a write has become durable.
func (l *leader) handlePersisted(c *Core) {
	if l.self != nil {
		l.self.match = c.log.stableIndex()
		l.self.next = l.self.match + 1
	}
	l.maybeCommit(c)
}

// maybeCommit advances the commit index to the highest entry that is durable on a quorum, provided
// that the entry is from the current term (Raft, Figure 8).
func (l *leader) maybeCommit(c *Core) {
	i := quorumValue(l.voters, l.outgoing, func(p *progress) Index { return p.match })
	if t, ok := c.log.term(i); !ok || t != c.hardState.Term || i <= c.commit {
		return
	}
	c.commit = i
	for len(l.uncommittedRanges) > 0 && l.uncommittedRanges[0].last <= i {
		l.uncommittedBytes -= l.uncommittedRanges[0].bytes
		l.uncommittedRanges = l.uncommittedRanges[1:]
	}
	l.reads.advance(c, l)
	l.advanceConfig(c)
}

func (l *leader) wake(c *Core) {
	if l.hasLostQuorum(c) {
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
		return
	}
	if !l.transfer.to.IsZero() && c.now >= l.transfer.expiresAt {
		l.transfer.to = PeerID{}
	}
	if c.now >= l.heartbeatAt {
		l.heartbeatAt = c.now + c.opt.Heartbeat
		l.checkStall(c)
		l.broadcastHeartbeat(c, true)
		l.catchUpIndex = c.log.last
	}
}

// hasLostQuorum reports whether the leader has had no contact with a quorum for an ElectionTimeout.
// A leader that was paused may not have read the replies yet, so it waits for one more heartbeat
// interval, at most once per ElectionTimeout.
func (l *leader) hasLostQuorum(c *Core) bool {
	quorumContact := quorumValue(l.voters, l.outgoing, func(p *progress) time.Duration {
		if p == l.self {
			return c.now
		}
		return p.lastContact
	})
	if c.now < quorumContact+c.opt.ElectionTimeout {
		return false
	}
	if lateness := c.now - l.heartbeatAt; lateness > c.opt.Heartbeat &&
		c.now >= l.checkDeferredAt+c.opt.ElectionTimeout {
		l.checkDeferredAt = c.now
	}
	return c.now >= l.checkDeferredAt+c.opt.Heartbeat
}

// broadcastHeartbeat starts a heartbeat round. Replies from a quorum prove that this node was still
// the leader when the round started.
func (l *leader) broadcastHeartbeat(c *Core, includeLearners bool) {
	c.lastRound++
	l.round = c.lastRound
	if l.self != nil {
		l.self.ackedRound = l.round
	}
	for _, p := range l.peers {
		if p != l.self && (p.isVoter || includeLearners) {
			p.roundTrip.start(l.round, c.now)
			l.sendHeartbeat(c, p, l.round)
		}
	}
	l.reads.assignRound(l.round)
	l.reads.advance(c, l)
}

func (l *leader) sendHeartbeat(c *Core, p *progress, round uint64) {
	p.sentCommit = min(c.commit, p.match)
	c.send(Message{To: p.id, Term: c.hardState.Term, Body: Heartbeat{Commit: p.sentCommit, Round: round}})
}

func (l *leader) deadline(c *Core) time.Duration {
	d := l.heartbeatAt
	if l.notifyAt > 0 {
		d = min(d, l.notifyAt)
	}
	if !l.transfer.to.IsZero() {
		d = min(d, l.transfer.expiresAt)
	}
	return d
}

// flush sends the batched work: a heartbeat round for new reads, entries for peers with window
// capacity, and commit notifications.
func (l *leader) flush(c *Core) {
	if l.reads.needsRound() {
		l.broadcastHeartbeat(c, false)
	}
	for _, p := range l.peers {
		if p != l.self {
			l.replicate(c, p)
		}
	}
	l.notifyCommit(c)
}

func (l *leader) exit(c *Core) {
	c.ledUntil = c.now
	l.reads.failAll(c)
}

// maybeTransfer sends TimeoutNow once the transfer target has the whole log. If the leader's own
// state machine is waiting for a snapshot, it first starts a transfer to a voter that has the whole
// log and an intact state machine.
func (l *leader) maybeTransfer(c *Core) {
	if c.stateLost && l.transfer.to.IsZero() {
		for _, p := range slices.Concat(l.voters, l.outgoing) {
			if p != l.self && !p.stateLost && p.match == c.log.last {
				l.startTransfer(c, p.id)
				break
			}
		}
	}
	if l.transferAwaitsDisks(c) {
		l.adjustTransferTimeout(c)
		return
	}
	if p := findProgress(l.peers, l.transfer.to); p != nil && p.match == c.log.last {
		c.send(Message{To: p.id, Term: c.hardState.Term, Body: TimeoutNow{}})
		if l.transfer.maxExpiresAt > 0 { // the target's vote needs another write
			l.transfer.expiresAt = min(max(l.transfer.expiresAt, c.now+c.opt.ElectionTimeout), l.transfer.maxExpiresAt)
			l.transfer.maxExpiresAt = l.transfer.expiresAt
		}
	}
}

func (l *leader) startTransfer(c *Core, to PeerID) {
	l.transfer.to, l.transfer.maxExpiresAt = to, 0
	l.transfer.expiresAt = c.now + c.opt.ElectionTimeout
}

// Transfer starts a leadership transfer to the given voter, or to the most up-to-date voter if to
// is zero. Proposals fail with ErrTransferring until the transfer completes or is aborted after an
// ElectionTimeout. Slow writes extend that time by up to four times Options.DiskStall, unless they
// stall. Transfer returns a *NotLeaderError, ErrBadTarget or ErrDiskStalled if it cannot start.
func (c *Core) Transfer(now time.Duration, to PeerID) error {
	c.advanceClock(now)
	l, ok := c.role.(*leader)
	if !ok {
		return c.notLeader()
	}
	if to.IsZero() {
		if best := l.bestSuccessor(); best != nil {
			to = best.id
		}
	}
	if to == c.opt.ID || !c.config().IsVoter(to) {
		return ErrBadTarget
	}
	if !l.disksAllowElection(c, to, c.opt.DiskStall) {
		return ErrDiskStalled
	}
	l.startTransfer(c, to)
	l.transfer.maxExpiresAt = l.transfer.expiresAt + 2*c.opt.maxWriteWait()
	l.maybeTransfer(c)
	return nil
}

// bestSuccessor returns the most up-to-date other voter that is not waiting for a snapshot, or nil
// if there is none.
func (l *leader) bestSuccessor() *progress {
	var best *progress
	for _, p := range slices.Concat(l.voters, l.outgoing) {
		if p != l.self && !p.stateLost && (best == nil || p.match > best.match) {
			best = p
		}
	}
	return best
}

func (c *Core) notLeader() error {
	_, leader := c.roleAndLeader()
	return &NotLeaderError{Leader: leader}
}
