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

// diskStalled reports whether a write has been pending for at least Options.DiskStall.
func (c *Core) diskStalled() bool { return c.writeAge() >= c.opt.DiskStall }

// diskStall returns the value of PeerStatus.DiskStall. A peer replies to a heartbeat immediately,
// and to an Append after a write, so the difference between the two is due to its disk.
func (l *leader) diskStall(c *Core, p *progress) time.Duration {
	switch {
	case p == l.self:
		return reportedStall(c.writeAge())
	case !p.awaitsReply || p.state == stateInstalling || c.now >= p.lastContact+c.opt.ElectionTimeout:
		return 0
	}
	return reportedStall(p.lastContact - p.awaitedSince)
}
