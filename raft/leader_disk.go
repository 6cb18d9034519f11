package raft

import (
	"slices"
	"time"
)

// diskProbe is a no-op entry with which a leader whose disk is stalled tests the disks of voters
// that do not support surveys. The leader hands over if the other voters commit the entry quickly.
// Earlier commits prove nothing, because disks often stall one after the other.
type diskProbe struct {
	index  Index
	sentAt time.Duration
}

// probeDisks appends a probe if the leader's disk is stalled and the previous probe is committed.
func (l *leader) probeDisks(c *Core) {
	isDue := l.probe.index == 0 || c.now >= l.probe.sentAt+c.opt.ElectionTimeout
	if !isDue || !c.diskStalled() || c.stateLost || c.commit < l.probe.index || !l.transfer.to.IsZero() {
		return
	}
	ignoresSurveys := func(p *progress) bool {
		return p != l.self && p.isVoter && c.now < p.lastContact+c.opt.heartbeatTimeout() &&
			c.now >= p.survey.acceptedAt+c.opt.DiskStall
	}
	if !slices.ContainsFunc(l.peers, ignoresSurveys) {
		return
	}
	l.probe = diskProbe{index: c.log.last + 1, sentAt: c.now}
	c.appendEntry(NewEntry(Position{l.probe.index, c.hardState.Term}, KindNoop, nil))
}

// handOverAfterProbe starts a leadership transfer if the probe has succeeded.
func (l *leader) handOverAfterProbe(c *Core) {
	succeeded := l.probe.index > 0 && c.commit >= l.probe.index && c.now < l.probe.sentAt+c.opt.surveyInterval()
	if !succeeded || !c.diskStalled() || !l.transfer.to.IsZero() {
		return
	}
	if best := l.bestSuccessor(); best != nil && best.match >= l.probe.index {
		l.startTransfer(c, best.id)
	}
}

// disksAllowElection reports whether the target and a quorum have no known disk stall that has
// reached the limit.
func (l *leader) disksAllowElection(c *Core, target PeerID, limit time.Duration) bool {
	works := func(id PeerID) bool { return l.diskStall(c, findProgress(l.peers, id)) < limit }
	return works(target) && c.config().HasQuorum(works)
}

// transferAwaitsDisks reports whether a requested transfer must wait for slow writes. Only their
// completion distinguishes slow disks from the start of a stall, in which no election could finish.
func (l *leader) transferAwaitsDisks(c *Core) bool {
	return l.transfer.maxExpiresAt > 0 && c.config().IsVoter(l.transfer.to) &&
		!l.disksAllowElection(c, l.transfer.to, slowWriteThreshold)
}

// adjustTransferTimeout gives slow disks the time to write the log and then the target's vote. The
// target would lose its election if this node resumed appending entries. A stall ends the transfer.
func (l *leader) adjustTransferTimeout(c *Core) {
	if l.disksAllowElection(c, l.transfer.to, c.opt.DiskStall) {
		l.transfer.expiresAt = min(c.now+c.opt.maxWriteWait(), l.transfer.maxExpiresAt)
	} else {
		l.transfer.to = PeerID{}
	}
}
