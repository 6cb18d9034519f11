package raft

import "time"

// leaderMonitor records the timing of the leader's messages, and derives from it how soon a
// follower suspects the leader. Unlike the follower role, it survives role changes. Its methods
// take the current time and term, and ignore what was recorded about the leaders of other terms.
type leaderMonitor struct {
	lastContact time.Duration // time of the last message from a leader
	contactTerm Term          // term of that message
	hints       hintBudget
	pause       leaderPause
	// unstableUntil is the time until which the leader counts as unstable, because it is new or one
	// of its heartbeats was late; see isStable.
	unstableUntil time.Duration
}

// hintBudget limits the number of hints that a node acts on for one leader. A node that often gets
// false hints falls back to the election timeout.
type hintBudget struct {
	term        Term
	windowStart time.Duration
	used        int
}

// leaderPause records the longest time without messages after which the leader of a term turned out
// to be alive.
type leaderPause struct {
	term      Term
	duration  time.Duration
	expiresAt time.Duration
}

// recordContact records a message from the leader of the term.
func (m *leaderMonitor) recordContact(o *Options, now time.Duration, term Term, wasSuspected bool) {
	if wasSuspected && m.contactTerm == term {
		m.recordPause(o, now, term)
	}
	m.recordGap(o, now, term)
	m.lastContact = now
	m.contactTerm = term
}

// recordGap temporarily marks the leader as unstable if it is a new leader or if its latest message
// arrived late; see isStable.
func (m *leaderMonitor) recordGap(o *Options, now time.Duration, term Term) {
	switch {
	case m.contactTerm != term:
		m.unstableUntil = max(m.unstableUntil, now+time.Duration(stableAfterTimeouts*float64(o.ElectionTimeout)))
	case now > m.lastContact+o.disconnectGrace():
		m.unstableUntil = now + pauseMemoryTimeouts*o.ElectionTimeout
	}
}

// isStable reports whether the leader's heartbeats have been regular for a while. A stable leader
// is suspected after fewer missed heartbeats.
func (m *leaderMonitor) isStable(now time.Duration, term Term) bool {
	return m.contactTerm == term && now >= m.unstableUntil
}

// recordPause records the length of a pause from which the leader has just resumed.
func (m *leaderMonitor) recordPause(o *Options, now time.Duration, term Term) {
	gap := now - m.lastContact
	if gap < o.heartbeatTimeout() {
		return // the hint was not caused by missed heartbeats
	}
	m.pause = leaderPause{
		term:      term,
		duration:  max(gap, m.recentPause(now, term)),
		expiresAt: now + pauseMemoryTimeouts*o.ElectionTimeout,
	}
}

// recentPause returns the longest recent pause from which the current leader resumed, or zero.
func (m *leaderMonitor) recentPause(now time.Duration, term Term) time.Duration {
	if m.pause.term != term || now >= m.pause.expiresAt {
		return 0
	}
	return m.pause.duration
}

// exceedsPauses reports whether the time without contact has reached pauseFactor times the leader's
// longest recent pause.
func (m *leaderMonitor) exceedsPauses(now time.Duration, term Term) bool {
	return now >= m.lastContact+pauseFactor*m.recentPause(now, term)
}

// heartbeatDeadline returns the time at which the leader's heartbeats count as missed.
func (m *leaderMonitor) heartbeatDeadline(o *Options, now time.Duration, term Term) time.Duration {
	if m.isStable(now, term) {
		return m.lastContact + stableMissedHeartbeats*o.Heartbeat
	}
	return m.lastContact + o.heartbeatTimeout()
}

// missedHeartbeatsGrace returns the delay between the heartbeat timeout and the election. The delay
// is longer for a leader that has paused recently, because its next pause may be longer. On a host
// that occasionally pauses its processes, a leader change costs more than waiting for the leader.
func (m *leaderMonitor) missedHeartbeatsGrace(o *Options, now time.Duration, term Term) time.Duration {
	if m.isStable(now, term) {
		return o.heartbeats(stableGraceHeartbeats)
	}
	return max(missedGraceHeartbeats*o.Heartbeat, pauseFactor*m.recentPause(now, term)-o.heartbeatTimeout())
}

// spendHint charges one hint to the budget. It returns false if the budget is exhausted.
func (m *leaderMonitor) spendHint(o *Options, now time.Duration, term Term) bool {
	if m.hints.term != term || now >= m.hints.windowStart+hintWindowTimeouts*o.ElectionTimeout {
		m.hints = hintBudget{term: term, windowStart: now}
	}
	if m.hints.used == maxHintsPerWindow {
		return false
	}
	m.hints.used++
	return true
}
