package raft

import (
	"fmt"
	"slices"
	"time"
)

// Reconfigure proposes to replace the configuration whose index is base with next.
//
// Every change of voters, even of a single one, uses joint consensus (thesis, section 4.3). The
// leader leaves the joint configuration automatically once it is committed. Until then it also
// needs a majority of the old voters, so a cluster of two cannot remove a failed voter. A new voter
// must be a learner that has caught up.
//
// The error is a *NotLeaderError or wraps ErrTransferring, ErrConfigPending, ErrConfigChanged,
// ErrNotCaughtUp or ErrBadConfig.
func (c *Core) Reconfigure(now time.Duration, base Index, next Config) (Position, error) {
	c.advanceClock(now)
	l, ok := c.role.(*leader)
	current := c.config()
	switch {
	case !ok:
		return Position{}, c.notLeader()
	case !l.transfer.to.IsZero():
		return Position{}, ErrTransferring
	case base != current.Index:
		return Position{}, ErrConfigChanged
	case c.commit < l.noopIndex || c.commit < current.Index || current.Joint():
		// Until this leader's first entry is committed, an earlier leader's change could still be
		// committed (Ongaro, "bug in single-server membership changes", raft-dev, 2015).
		return Position{}, ErrConfigPending
	case next.Joint():
		return Position{}, fmt.Errorf("%w: the new configuration must not be joint", ErrBadConfig)
	}
	if !samePeers(next.Voters, current.Voters) {
		for _, v := range next.Voters {
			if p := findProgress(l.peers, v.ID); !hasPeer(current.Voters, v.ID) && (p == nil || !l.isCaughtUp(p)) {
				return Position{}, fmt.Errorf("%w: %v", ErrNotCaughtUp, v.ID)
			}
		}
		next.Outgoing = current.Voters
	}
	if err := next.Validate(); err != nil {
		return Position{}, err
	}
	return l.appendConfig(c, next), nil
}

// isCaughtUp reports whether p has all entries that the leader had at the last periodic heartbeat.
// Such a peer does not delay commits if it becomes a voter.
func (l *leader) isCaughtUp(p *progress) bool {
	return p.state == stateReplicating && !p.stateLost && p.match >= l.catchUpIndex
}

func (l *leader) appendConfig(c *Core, next Config) Position {
	pos := Position{c.log.last + 1, c.hardState.Term}
	data := next.AppendBinary(nil)
	c.appendEntry(NewEntry(pos, KindConfig, data))
	l.addUncommitted(pos.Index, EntryHeaderBytes+len(data))
	l.updatePeers(c)
	return pos
}

// advanceConfig takes the next step once the current configuration is committed. It leaves a joint
// configuration, or steps down if this node is no longer a voter.
func (l *leader) advanceConfig(c *Core) {
	config := c.config()
	if c.commit < l.noopIndex || c.commit < config.Index {
		return
	}
	if config.Joint() {
		config.Outgoing = nil
		l.appendConfig(c, config)
		return
	}
	if config.IsVoter(c.opt.ID) {
		return
	}
	if best := l.bestSuccessor(); best != nil {
		c.send(Message{To: best.id, Term: c.hardState.Term, Body: TimeoutNow{}})
	}
	c.become(&follower{electAt: c.now + c.randomizedTimeout()})
}

// samePeers reports whether a and b contain the same peers, in any order.
func samePeers(a, b []Peer) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(p Peer) bool { return !hasPeer(b, p.ID) })
}
