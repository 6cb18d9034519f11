package raft

import "time"

// commitNotifyDelay is how long a commit notification waits for an Append to carry it.
const commitNotifyDelay = time.Millisecond

// SetWantsCommit sets whether this node, as a follower, receives the commit index at once instead
// of up to 1 ms later. That suits an application that is waiting for the effects of entries, and
// costs up to one message per commit. A change takes effect with the next heartbeat.
func (c *Core) SetWantsCommit(wants bool) { c.wantsCommit = wants }

// notifyCommit sends the commit index to the peers that have not received it in another message.
//
// A caller often proposes again right after a commit. Unless the peer wants it at once, the
// notification therefore waits briefly for an Append that can carry it. Waiting for the next
// heartbeat would delay followers by half an interval on average.
func (l *leader) notifyCommit(c *Core) {
	delayPassed := l.notifyAt > 0 && c.now >= l.notifyAt
	delaying := false
	for _, p := range l.peers {
		switch {
		case p == l.self || p.state != stateReplicating || p.sentCommit >= min(c.commit, p.match):
		case p.wantsCommit || delayPassed:
			l.sendHeartbeat(c, p, 0)
		default:
			delaying = true
		}
	}
	switch {
	case !delaying:
		l.notifyAt = 0
	case l.notifyAt == 0:
		l.notifyAt = c.now + commitNotifyDelay
	}
}
