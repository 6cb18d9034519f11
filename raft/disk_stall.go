package raft

import "time"

// slowWriteThreshold is the time after which a pending log write is reported as a disk stall.
const slowWriteThreshold = 500 * time.Millisecond

// reportedStall returns d, or zero if d is below slowWriteThreshold.
func reportedStall(d time.Duration) time.Duration {
	if d < slowWriteThreshold {
		return 0
	}
	return d
}

// writeAge returns the age of the oldest write that is not durable, or zero if there is none.
func (c *Core) writeAge() time.Duration {
	if issuedAt, ok := c.log.oldestWrite(); ok {
		return c.now - issuedAt
	}
	return 0
}

// syncAge is like writeAge, but excludes the time that the write has waited for earlier writes. It
// therefore does not depend on the load.
func (c *Core) syncAge() time.Duration { return min(c.writeAge(), c.now-c.writes.persistedAt) }

// diskStalled reports whether a write has been in progress for at least Options.DiskStall.
func (c *Core) diskStalled() bool { return c.syncAge() >= c.opt.DiskStall }

// stallAge returns the time for which this node has been waiting for its disk or its state machine.
func (c *Core) stallAge() time.Duration {
	if c.stateLost {
		return c.now - c.startedAt
	}
	return max(c.syncAge(), c.now-min(c.now, c.blockedSince))
}

// isStalled reports whether this node would have to yield if it were the leader.
func (c *Core) isStalled() bool { return c.stallAge() >= c.opt.DiskStall }

// defersCampaign reports whether this node leaves the election to the others because it is stalled.
// If it can still write, it campaigns eventually, because no other log may be up to date.
func (c *Core) defersCampaign() bool {
	leaderSeenAt := max(c.monitor.lastContact, c.ledUntil)
	return c.diskStalled() || (c.isStalled() && c.now < leaderSeenAt+deferCampaignTimeouts*c.opt.ElectionTimeout)
}

// diskStall returns the value of PeerStatus.DiskStall. A peer replies to a heartbeat immediately,
// and to an Append after a write, so the difference between the two is due to its disk.
func (l *leader) diskStall(c *Core, p *progress) time.Duration {
	switch {
	case p == l.self:
		return reportedStall(c.writeAge())
	case !p.replyWait.isActive || p.state == stateInstalling || c.now >= p.lastContact+c.opt.ElectionTimeout:
		return 0
	}
	return reportedStall(p.lastContact - p.replyWait.since)
}

// extendElection postpones the next campaign after a term or vote took the given time to become
// durable. The other voters' disks are probably as slow, and a voter's write may have to wait for
// an earlier one. Without the extension, no election could finish on such disks.
func (c *Core) extendElection(writeTime time.Duration) {
	until := c.now + 2*min(writeTime, maxExtensionTimeouts*c.opt.ElectionTimeout)
	switch r := c.role.(type) {
	case *candidate:
		r.expiresAt = max(r.expiresAt, until)
	case *follower:
		if r.leader.IsZero() {
			r.electAt = max(r.electAt, until)
		}
	}
}
