package raft

import "time"

// NotifyMode selects when the leader sends the commit index to a follower in a message of its own.
// In every mode, each Append and each heartbeat also carries the commit index. The mode affects
// only how soon the follower can apply entries.
//
// Package raft/tcp of release 0.3.0 and earlier rejects messages with a mode other than
// NotifyDelayed. Use another mode only when no member runs such a release.
type NotifyMode uint8

const (
	// NotifyDelayed waits 1 ms for an Append that can carry the commit index, because a caller
	// often proposes again right after a commit.
	NotifyDelayed NotifyMode = iota
	// NotifyImmediate sends the commit index at once, at the cost of up to one message per commit.
	// It suits a follower whose application is waiting for the effects of entries.
	NotifyImmediate
	// NotifyOff sends the commit index only if a read on the follower needs it. The follower can
	// otherwise lag by one heartbeat interval.
	NotifyOff
)

// SetNotifyMode sets the mode that this node requests from its leaders. The default is
// NotifyDelayed.
func (c *Core) SetNotifyMode(mode NotifyMode) { c.notifyMode = mode }

// reportNotifyMode sends a changed mode to the leader without waiting for a heartbeat. If the
// message is lost, the reply to the next heartbeat replaces it.
//
// An AppendReply does not carry the mode. That reply waits for the disk, so an outdated mode could
// arrive after the current one.
func (f *follower) reportNotifyMode(c *Core) {
	if f.reportedMode == c.notifyMode || f.leader.IsZero() {
		return
	}
	f.reportedMode = c.notifyMode
	report := HeartbeatReply{Stateless: c.stateLost, Notify: c.notifyMode}
	c.send(Message{To: f.leader, Term: c.hardState.Term, Body: report})
}

// notifyCommit sends the commit index to the peers that have not received it in another message,
// according to their modes.
func (l *leader) notifyCommit(c *Core) {
	delayPassed := l.notifyAt > 0 && c.now >= l.notifyAt
	delaying := false
	for _, p := range l.peers {
		if p == l.self || p.state != stateReplicating || p.sentCommit >= min(c.commit, p.match) {
			continue
		}
		switch p.notifyMode {
		case NotifyImmediate:
			l.sendHeartbeat(c, p, 0)
		case NotifyOff:
			if p.sentCommit < p.readIndex {
				l.sendHeartbeat(c, p, 0)
			}
		case NotifyDelayed:
			if delayPassed {
				l.sendHeartbeat(c, p, 0)
			} else {
				delaying = true
			}
		}
	}
	switch {
	case !delaying:
		l.notifyAt = 0
	case l.notifyAt == 0:
		l.notifyAt = c.now + commitNotifyDelay
	}
}

// commitNotifyDelay is the delay of NotifyDelayed.
const commitNotifyDelay = time.Millisecond
