package clientcore

import (
	"time"

	"github.com/lockd/lockd/session"
)

// waitingKeepAliveInterval is the maximum time between keepalives while a call is queued.
const waitingKeepAliveInterval = time.Second

// keepAliveInterval returns the time between the keepalives of a session that is not idle. It is
// also the timeout for each keepalive.
func (c *Core) keepAliveInterval() time.Duration {
	return session.KeepAliveInterval(c.cfg.effectiveTTL())
}

// keepAliveDelay returns the time until the next keepalive. It is shorter while a call is queued,
// because keepalives are then the only way to detect a failed node.
func (c *Core) keepAliveDelay() time.Duration {
	if c.calls.numQueued > 0 {
		return min(c.keepAliveInterval(), waitingKeepAliveInterval)
	}
	return c.keepAliveInterval()
}

// nextKeepAlive returns the time at which the next keepalive is due. When a session stops being
// idle, a keepalive that it has postponed is due immediately.
func (c *Core) nextKeepAlive() time.Duration {
	if c.mayPostpone() {
		return c.idleKeepAliveAt
	}
	return c.keepAliveAt
}

// scheduleFirstKeepAlive schedules the first keepalive of a session whose OpenRequest was first
// sent at the given time. The delay includes jitter, so that sessions opened together do not send
// their keepalives together. The first keepalive is never postponed.
func (c *Core) scheduleFirstKeepAlive(sent time.Duration) {
	half := c.keepAliveInterval() / 2
	c.keepAliveAt = sent + half + time.Duration(c.jitter()*float64(half))
	c.idleKeepAliveAt = c.keepAliveAt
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
