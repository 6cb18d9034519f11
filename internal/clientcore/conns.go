package clientcore

import "time"

// connPair holds a Core's two connection slots. The secondary one is used only while the primary
// one may have failed.
type connPair struct {
	slots   [slotCount]conn
	primary ConnID
	suspect bool // the primary connection is silent; prefer the secondary one if it is up
}

type conn struct {
	wanted, up bool

	// oldestKeepAlive is the number of the oldest unconfirmed keepalive on this connection, or 0,
	// and oldestSentAt is its send time. Confirmations on the other connection do not reset it,
	// because calls that wait on this one could otherwise wait forever.
	oldestKeepAlive uint64
	oldestSentAt    time.Duration

	noQuorum   bool          // the node has reported that it cannot reach a quorum
	noQuorumAt time.Duration // time of that report
	isFollower bool          // the node has reported that it is not the leader
	// healthy is set when the cluster responds via this node. A reconnect or role change clears it.
	healthy     bool
	monitored   bool          // this is the primary connection and a response is expected on it
	silentSince time.Duration // start of the current silence, if monitored
	probed      bool          // a keepalive was sent at probeAt to test the connection
	probeAt     time.Duration
}

func newConnPair() connPair { return connPair{} }

// markHealthy records that the node of a slot has reached a quorum.
func (p *connPair) markHealthy(s ConnID) {
	if s < slotCount {
		p.slots[s].noQuorum, p.slots[s].healthy = false, true
	}
}

// setLeader records whether the node of a slot is the leader.
func (p *connPair) setLeader(s ConnID, isLeader bool) {
	if s < slotCount && p.slots[s].up && p.slots[s].isFollower == isLeader {
		p.slots[s].isFollower, p.slots[s].healthy = !isLeader, false
	}
}

// up reports whether at least one connection is up.
func (p *connPair) up() bool { return p.slots[0].up || p.slots[1].up }

// usable reports whether a slot is up. A suspect primary slot is usable only if the other one is
// down.
func (p *connPair) usable(s ConnID) bool {
	avoided := p.suspect && s == p.primary && p.slots[1-s].up
	return p.slots[s].up && !avoided
}

// best returns the primary slot if it is usable, otherwise the secondary slot if it is up, and
// otherwise noSlot.
func (p *connPair) best() ConnID {
	switch {
	case p.usable(p.primary):
		return p.primary
	case p.slots[1-p.primary].up:
		return 1 - p.primary
	default:
		return noSlot
	}
}

// other returns the slot opposite s if it is usable, and the best slot otherwise.
func (p *connPair) other(s ConnID) ConnID {
	if s < slotCount && p.usable(1-s) {
		return 1 - s
	}
	return p.best()
}

func (c *Core) dial(s ConnID) {
	if !c.conns.slots[s].wanted {
		c.conns.slots[s].wanted = true
		c.emit(Dial{Slot: s})
	}
}

// hangUp closes the connection of a slot, if there is one, and moves its calls to the remaining
// connection.
func (c *Core) hangUp(s ConnID) {
	if !c.conns.slots[s].wanted {
		return
	}
	c.conns.slots[s] = conn{}
	c.emit(HangUp{Slot: s})
	c.calls.failOver(c, s)
}

// promote makes s the primary slot and closes the other connection.
func (c *Core) promote(s ConnID) {
	if c.conns.suspect {
		c.conns.suspect, c.silenceTimeout = false, c.minSilenceTimeout()
	}
	c.conns.primary = s
	c.hangUp(1 - s)
}

// rotate replaces one of two connections after a whole validity period without a confirmation,
// because both nodes may be partitioned from the cluster. The next call replaces the other one.
func (c *Core) rotate() {
	if s := c.conns.primary; c.conns.slots[s].up && c.conns.slots[1-s].up {
		c.conns.primary, c.conns.suspect = 1-s, false
		c.hangUp(s)
		c.dial(s)
	}
}

// Connected records that the connection of a slot is established, and resumes the session on it.
func (c *Core) Connected(now time.Duration, s ConnID) {
	c.advance(now)
	if s >= slotCount || !c.conns.slots[s].wanted {
		return
	}
	c.conns.slots[s] = conn{wanted: true, up: true}
	if !c.conns.slots[c.conns.primary].up {
		c.conns.primary = s
	}
	switch c.phase {
	case opening:
		c.openRetry.retryAt = c.now
	case open:
		c.sendKeepAlive(s)
		c.calls.failOver(c, noSlot)
		if c.conns.suspect {
			c.calls.duplicate(c, 1-s, s)
		}
	case stopping, stopped:
	}
	for i := range c.closing {
		c.closing[i].retry.retryAt = c.now
	}
	c.step()
}

// Disconnected records that the connection of a slot has failed, or that dialing failed. The driver
// keeps dialing.
func (c *Core) Disconnected(now time.Duration, s ConnID) {
	c.advance(now)
	if s >= slotCount || !c.conns.slots[s].up {
		c.step()
		return
	}
	c.conns.slots[s].up = false
	c.conns.suspect = c.conns.suspect && s != c.conns.primary
	if best := c.conns.best(); best != noSlot {
		c.conns.primary = best
	}
	if c.phase == open {
		c.calls.failOver(c, s)
	}
	c.step()
}

// sendKeepAlives sends a keepalive on each connection. If the primary connection is unhealthy, it
// also dials a second node. It does not do so while no connection is up, because the driver is
// already trying all nodes.
func (c *Core) sendKeepAlives() {
	c.keepAliveAt = c.now + c.keepAliveDelay()
	// The silence timeout decays gradually, because a slow cluster tends to stay slow for a while.
	c.silenceTimeout = max(c.silenceTimeout*7/8, c.minSilenceTimeout())
	if c.conns.up() && c.primaryUnhealthy() {
		c.dial(1 - c.conns.primary)
	}
	for s := range ConnID(slotCount) {
		if c.conns.slots[s].up {
			c.sendKeepAlive(s)
		}
	}
}

// keepAliveDelay returns the time until the next keepalive. It is shorter while a call is queued,
// because keepalives are then the only way to detect a failed node.
func (c *Core) keepAliveDelay() time.Duration {
	if c.calls.numQueued > 0 {
		return min(c.interval(), waitingKeepAliveInterval)
	}
	return c.interval()
}

// primaryUnhealthy reports whether the primary connection is down or suspect, its node has no
// quorum, or a keepalive on it has timed out.
func (c *Core) primaryUnhealthy() bool {
	p := &c.conns.slots[c.conns.primary]
	return !p.up || p.noQuorum && c.now >= p.noQuorumAt+c.retryInterval() || c.conns.suspect ||
		p.oldestKeepAlive != 0 && c.now-p.oldestSentAt >= c.interval()
}

func (c *Core) sendKeepAlive(s ConnID) {
	number := c.validity.send(c.now, s)
	if p := &c.conns.slots[s]; p.oldestKeepAlive == 0 {
		p.oldestKeepAlive, p.oldestSentAt = number, c.now
	}
	c.emit(Send{Slot: s, Message: KeepAlive{Ref: c.ref, Number: number}})
}

// sendOpen sends or retries the OpenRequest on every connection that is up.
func (c *Core) sendOpen() {
	if !c.conns.up() || c.openRetry.started && c.now < c.openRetry.retryAt {
		return
	}
	if !c.openRetry.started {
		c.openRetry = retryState{started: true, firstSent: c.now}
	} else if c.now >= c.openRetry.firstSent+c.interval() {
		c.dial(1 - c.conns.primary)
	}
	c.openRetry.retryAt = c.now + c.retryInterval()
	msg := OpenRequest{ID: c.ref.ID, TTL: c.cfg.TTL, Grace: c.cfg.Grace}
	for s := range ConnID(slotCount) {
		if c.conns.slots[s].up {
			c.emit(Send{Slot: s, Message: msg})
		}
	}
}

// sendCloses sends or retries the CloseRequests of earlier sessions, and drops the sessions whose
// TTL has passed.
func (c *Core) sendCloses() {
	kept := c.closing[:0]
	for _, old := range c.closing {
		if c.now >= old.expiresAt {
			continue
		}
		if best := c.conns.best(); best != noSlot && (!old.retry.started || c.now >= old.retry.retryAt) {
			old.retry = retryState{started: true, retryAt: c.now + c.retryInterval()}
			c.emit(Send{Slot: best, Message: CloseRequest{Ref: old.ref}})
		}
		kept = append(kept, old)
	}
	c.closing = kept
	if c.phase == stopping && len(c.closing) == 0 {
		c.stop(nil)
	}
}

// stop shuts down the core and emits Closed.
func (c *Core) stop(reason any) {
	c.phase = stopped
	c.closing = nil
	c.hangUp(c.conns.primary)
	c.hangUp(1 - c.conns.primary)
	c.emit(Closed{Reason: reason})
}
