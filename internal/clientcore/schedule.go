package clientcore

import "time"

const (
	// waitingKeepAliveInterval is the maximum time between keepalives while a call is queued.
	waitingKeepAliveInterval = time.Second

	// maxIdleExtension is the most by which an idle session postpones a keepalive. The leader
	// reports a session as unresponsive if a keepalive is later than that.
	maxIdleExtension = 10 * time.Second

	// confirmationAllowance is the time that an idle session leaves for the response to a
	// keepalive, before the session would be in jeopardy.
	confirmationAllowance = 500 * time.Millisecond
)

// keepAliveInterval returns the time between the keepalives of a session that is not idle. It is
// also the timeout for each keepalive.
func (c *Core) keepAliveInterval() time.Duration { return c.cfg.effectiveTTL() / 5 }

// idleKeepAliveInterval returns the time between the keepalives of an idle session. Such a session
// skips at most one keepalive.
func (c *Core) idleKeepAliveInterval() time.Duration {
	interval := c.keepAliveInterval()
	return max(interval, min(2*interval, interval+maxIdleExtension, c.validity.period/2-confirmationAllowance))
}

// keepAliveDelay returns the time until the next keepalive. It is shorter while a call is queued,
// because keepalives are then the only way to detect a failed node.
func (c *Core) keepAliveDelay() time.Duration {
	if c.calls.numQueued > 0 {
		return min(c.keepAliveInterval(), waitingKeepAliveInterval)
	}
	return c.keepAliveInterval()
}

// isIdle reports whether the session has no holds, no calls and no sign of a failure. The loss of
// such a session costs no lock and no queue position.
func (c *Core) isIdle() bool {
	primary := &c.conns.byID[c.conns.primary]
	return len(c.calls.byID) == 0 && primary.up && primary.oldestKeepAlive == 0 && !primary.noQuorum &&
		!c.conns.byID[1-c.conns.primary].requested
}

// nextKeepAlive returns the time at which the next keepalive is due. When a session stops being
// idle, a keepalive that it has postponed is due immediately.
func (c *Core) nextKeepAlive() time.Duration {
	if c.isIdle() {
		return c.idleKeepAliveAt
	}
	return c.keepAliveAt
}

// scheduleFirstKeepAlive schedules the first keepalive of a session whose OpenRequest was first
// sent at the given time. The delay includes jitter, so that sessions opened together do not send
// their keepalives together.
func (c *Core) scheduleFirstKeepAlive(sent time.Duration) {
	withJitter := func(interval time.Duration) time.Duration {
		return interval/2 + time.Duration(c.jitter()*float64(interval/2))
	}
	c.keepAliveAt = sent + withJitter(c.keepAliveInterval())
	c.idleKeepAliveAt = sent + withJitter(c.idleKeepAliveInterval())
}

// scheduleKeepAlive schedules the keepalive that follows one sent now.
func (c *Core) scheduleKeepAlive() {
	c.keepAliveAt, c.idleKeepAliveAt = c.now+c.keepAliveDelay(), c.now+c.idleKeepAliveInterval()
}

// alignKeepAlive moves the next keepalive to the middle of one of the node's batching cycles, so
// that the keepalives of all its clients arrive together. It is called when a keepalive response
// arrives, because that response marks the start of a cycle. The keepalive is only ever moved
// earlier, by at most a quarter of the remaining time.
func (c *Core) alignKeepAlive(cycle time.Duration) {
	align := func(at time.Duration) time.Duration {
		if wait := at - c.now; cycle > 0 && cycle <= wait/4 {
			return at - (wait-cycle/2)%cycle
		}
		return at
	}
	c.keepAliveAt, c.idleKeepAliveAt = align(c.keepAliveAt), align(c.idleKeepAliveAt)
}
