package raft

import "time"

// minStallRatio is the factor by which a stall must outlast a survey. If all disks are similarly
// slow, a new leader would not help.
const minStallRatio = 3

// localStallFactor, times Options.DiskStall, is the age at which a stall that has not spread counts
// as local. The leader then yields even to slow disks, because its unwritten entries take memory.
const localStallFactor = 10

// leaderStall is the state with which a leader detects that it is stalled, and yields. See Stalls
// in the package documentation.
type leaderStall struct {
	// committedAt is the time of the last heartbeat at which the commit index had advanced or
	// covered the whole log. commit is that index.
	committedAt time.Duration
	commit      Index
	surveyAt    time.Duration // earliest time of the next survey
	// stepDownAt is the end of the time allowed for a transfer. It is zero until the first call to
	// yield in this stall.
	stepDownAt time.Duration
}

// surveyProgress holds one voter's replies to the leader's surveys.
type surveyProgress struct {
	writtenAt time.Duration // arrival of the last SurveyWritten
	writeTime time.Duration // time from the start of its survey to that message
	// written and passed are the highest stamps in a SurveyWritten and in a SurveyPassed.
	written, passed uint64
	// slowPassAt and slowPassTime are the end and the duration of the last slow survey.
	slowPassAt, slowPassTime time.Duration
}

// stallAge returns the time for which this node has been blocked, or has lacked the working disks
// to commit its entries. A voter that is only catching up still passes disk tests, so a long
// snapshot transfer is not a stall.
func (l *leader) stallAge(c *Core) time.Duration {
	quorumWrittenAt := quorumValue(l.voters, l.outgoing, func(p *progress) time.Duration {
		if p == l.self {
			return c.now
		}
		return p.survey.writtenAt
	})
	return max(c.stallAge(), c.now-max(l.stall.committedAt, quorumWrittenAt))
}

// checkStall runs at each periodic heartbeat. Surveys start halfway to Options.DiskStall, so that
// slow voters have replied when that time is up.
func (l *leader) checkStall(c *Core) {
	if c.commit > l.stall.commit || c.commit == c.log.last {
		l.stall.commit, l.stall.committedAt = c.commit, c.now
	}
	switch {
	case l.stallAge(c) < c.opt.DiskStall/2:
		l.stall.stepDownAt = 0
	case c.now >= max(l.stall.surveyAt, l.stall.stepDownAt):
		l.stall.surveyAt = c.now + c.opt.surveyInterval()
		c.sendToVoters(Survey{SurveyStart, uint64(c.now)}, PeerID{})
	}
	c.writes.retestDisk(&c.opt, c.now)
}

func (l *leader) handleSurvey(c *Core, from PeerID, s Survey) {
	p := findProgress(l.peers, from)
	if p == nil {
		return
	}
	replies := &p.survey
	previous := min(replies.written, replies.passed)
	switch s.Step {
	case SurveyWritten:
		replies.written, replies.writtenAt = max(replies.written, s.Stamp), c.now
		replies.writeTime = c.now - time.Duration(s.Stamp)
	case SurveyPassed:
		replies.passed = max(replies.passed, s.Stamp)
	default:
	}
	stamp := min(replies.written, replies.passed)
	startedAt := time.Duration(stamp)
	if stamp == previous || !replies.recordPass(c, startedAt) {
		return
	}
	maySpread := replies.writeTime >= c.opt.maxHealthyWrite() && c.syncAge() < localStallFactor*c.opt.DiskStall
	if maySpread && l.isServing(c) {
		return
	}
	if elapsed := c.now - startedAt; l.stallAge(c) >= max(c.opt.DiskStall, minStallRatio*elapsed) {
		l.yield(c, p, elapsed)
	}
}

// isServing reports whether this node still commits and applies entries, which it can do without
// its own log. Yielding would then gain little, and no node would lead if the stall spread during
// the election. Slow disks make that more likely, and prolong the election.
func (l *leader) isServing(c *Core) bool {
	return c.appliesEarly && !c.stateLost && c.now-min(l.stall.committedAt, c.blockedSince) < c.opt.DiskStall
}

// recordPass records a successful survey, and reports whether its result is still valid. During a
// slow survey, one disk may have stalled while another recovered. Such a survey therefore counts
// only if it directly follows a similar one, which shows that the voters are slow but steady.
func (s *surveyProgress) recordPass(c *Core, startedAt time.Duration) (isValid bool) {
	elapsed := c.now - startedAt
	switch {
	case elapsed < c.opt.surveyInterval():
		return true
	case elapsed >= c.opt.maxWriteWait() || startedAt < s.slowPassAt:
		return false
	}
	isValid = startedAt < s.slowPassAt+c.opt.DiskStall && elapsed < 2*s.slowPassTime
	s.slowPassAt, s.slowPassTime = c.now, elapsed
	return isValid
}

// yield ends this node's leadership. A transfer is fastest, but it can time out, and it would
// depend on this node's disk if the successor needs entries that are not cached. In those cases,
// the leader steps down, and the voters find the best log in an election.
func (l *leader) yield(c *Core, successor *progress, surveyTime time.Duration) {
	switch {
	case c.now < l.stall.stepDownAt:
	case l.stall.stepDownAt > 0 || successor.next < c.log.firstCached:
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
	default:
		if l.transfer.to.IsZero() {
			l.startTransfer(c, successor.id)
			// A slow successor needs more time, because it would lose the election if this node
			// resumed appending entries.
			l.transfer.expiresAt += 2 * surveyTime
			l.maybeTransfer(c)
		}
		l.stall.stepDownAt = l.transfer.expiresAt
	}
}
