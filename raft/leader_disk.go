package raft

import "time"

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
