package raft

import (
	"slices"
	"time"
)

// maxDiskLag limits the time, in multiples of Options.DiskStall, for which a leader waits for
// its disk after another voter has stored the same entries.
const maxDiskLag = 3

// An overtaking records that another voter has stored an entry before the leader.
type overtaking struct {
	index Index         // the leader's first entry that was not durable
	after time.Duration // age of the leader's oldest write at that time
}

// hasSlowerDisk reports whether the leader's disk is stalled and another voter's disk is clearly
// faster. If all disks are slow, an election would only add to the delay.
func (l *leader) hasSlowerDisk(c *Core) bool {
	issuedAt, isWriting := c.log.oldestWrite()
	next := c.log.stableIndex() + 1
	if !isWriting || !slices.ContainsFunc(l.peers, func(p *progress) bool { return p.isVoter && p.match >= next }) {
		return false
	}
	age := c.now - issuedAt
	if l.overtaken.index != next {
		l.overtaken = overtaking{index: next, after: age}
	}
	// An equally fast disk can take twice as long, if the write has to wait for the previous sync.
	allowedLag := min(2*l.overtaken.after, maxDiskLag*c.opt.DiskStall)
	return c.diskStalled() && age >= l.overtaken.after+allowedLag
}
