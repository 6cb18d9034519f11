package clientcore

import "time"

// connPair holds a Core's two connections. The secondary connection is used only while the primary
// connection is suspected to have failed.
type connPair struct {
	byID    [numConns]connState
	primary ConnID
	// primarySuspect is set if the primary connection is not responding. The secondary connection
	// is then preferred if it is up.
	primarySuspect bool
}

type connState struct {
	// requested is set between the Dial and HangUp effects. up is set while the connection is
	// established.
	requested, up bool

	// oldestKeepAlive is the number of the oldest unconfirmed keepalive on this connection, or 0,
	// and oldestSentAt is its send time. A confirmation on the other connection does not reset
	// them. If it did, a failure of this connection would go undetected and its calls could wait
	// forever.
	oldestKeepAlive uint64
	oldestSentAt    time.Duration

	noQuorum   bool          // the node has reported that it cannot reach a quorum
	noQuorumAt time.Duration // time of that report
	isFollower bool          // the node has reported that it is not the leader
	noLeader   bool          // the node has reported that it knows no leader
	// healthy is set when the cluster responds via this node. A reconnect or role change clears it.
	healthy         bool
	expectsResponse bool // this is the primary connection and a response is expected on it
	// idleSince is when the last message arrived, or when the core started to expect a response,
	// whichever is later.
	idleSince time.Duration
	probed    bool // a keepalive was sent at probeAt to test the connection
	probeAt   time.Duration

	permitsPostponing bool // the node's last confirmation had the field MayPostpone set
}

// connSet is a set of connections.
type connSet uint8

// add adds a connection, and reports whether it was missing.
func (s *connSet) add(id ConnID) bool {
	before := *s
	*s |= 1 << id
	return *s != before
}

func (s *connSet) remove(id ConnID) { *s &^= 1 << id }

func newConnPair() connPair { return connPair{} }

// markHealthy records that the node at the other end of a connection has reached a quorum.
func (p *connPair) markHealthy(id ConnID) {
	if id < numConns {
		p.byID[id].noQuorum, p.byID[id].healthy = false, true
	}
}

// setLeader records the status that the node at the other end of a connection has reported.
func (p *connPair) setLeader(id ConnID, status LeaderStatus) {
	if id >= numConns || !p.byID[id].up {
		return
	}
	conn := &p.byID[id]
	conn.noLeader = status.NoLeader
	if conn.isFollower == status.IsLeader {
		conn.isFollower, conn.healthy = !status.IsLeader, false
	}
}

// anyUp reports whether at least one connection is up.
func (p *connPair) anyUp() bool { return p.byID[0].up || p.byID[1].up }

// usable reports whether a connection is up. A suspect primary connection is usable only if the
// secondary connection is down.
func (p *connPair) usable(id ConnID) bool {
	avoided := p.primarySuspect && id == p.primary && p.byID[1-id].up
	return p.byID[id].up && !avoided
}

// preferredConn returns the primary connection if it is usable, otherwise the secondary connection
// if it is up, and otherwise noConn.
func (p *connPair) preferredConn() ConnID {
	switch {
	case p.usable(p.primary):
		return p.primary
	case p.byID[1-p.primary].up:
		return 1 - p.primary
	default:
		return noConn
	}
}

// other returns the connection that is not id, if it is usable. Otherwise it returns the result of
// preferredConn.
func (p *connPair) other(id ConnID) ConnID {
	if id < numConns && p.usable(1-id) {
		return 1 - id
	}
	return p.preferredConn()
}

func (c *Core) dial(id ConnID) {
	if !c.conns.byID[id].requested {
		c.conns.byID[id].requested = true
		c.emit(Dial{Conn: id})
	}
}

// hangUp closes a connection, if it was requested, and moves its calls to the remaining connection.
func (c *Core) hangUp(id ConnID) {
	if !c.conns.byID[id].requested {
		return
	}
	c.conns.byID[id] = connState{}
	c.emit(HangUp{Conn: id})
	c.calls.failOver(c, id)
}

// makePrimary makes id the primary connection and closes the other connection.
func (c *Core) makePrimary(id ConnID) {
	if c.conns.primarySuspect {
		c.conns.primarySuspect, c.idleTimeout = false, c.minIdleTimeout()
	}
	c.conns.primary = id
	c.hangUp(1 - id)
}

// rotateConns reconnects the primary connection and swaps the roles of the two connections. It is
// called after a whole validity period without a confirmation, because both nodes may be
// partitioned from the cluster. Because the roles are swapped, the next call to rotateConns
// reconnects the other connection.
func (c *Core) rotateConns() {
	if id := c.conns.primary; c.conns.byID[id].up && c.conns.byID[1-id].up {
		c.conns.primary, c.conns.primarySuspect = 1-id, false
		c.hangUp(id)
		c.dial(id)
	}
}

// Connected records that a connection is established, and resumes the session on it.
func (c *Core) Connected(now time.Duration, id ConnID) {
	c.advance(now)
	if id >= numConns || !c.conns.byID[id].requested {
		return
	}
	c.conns.byID[id] = connState{requested: true, up: true}
	if !c.conns.byID[c.conns.primary].up {
		c.conns.primary = id
	}
	switch c.phase {
	case opening:
		c.openRetry.retryAt = c.now
		c.openRetry.awaited.remove(id)
	case open:
		c.sendKeepAlive(id)
		c.calls.failOver(c, noConn)
		if c.conns.primarySuspect {
			c.calls.resendInFlight(c, 1-id, id)
		}
	case stopping, stopped:
	}
	for i := range c.closingSessions {
		c.closingSessions[i].retry.retryAt = c.now
		c.closingSessions[i].retry.awaited.remove(id)
	}
	c.step()
}

// Disconnected records that a connection has failed, or that dialing failed. The driver keeps
// dialing.
func (c *Core) Disconnected(now time.Duration, id ConnID) {
	c.advance(now)
	if id >= numConns || !c.conns.byID[id].up {
		c.step()
		return
	}
	c.conns.byID[id].up = false
	c.conns.primarySuspect = c.conns.primarySuspect && id != c.conns.primary
	if best := c.conns.preferredConn(); best != noConn {
		c.conns.primary = best
	}
	if c.phase == open {
		c.calls.failOver(c, id)
	}
	c.step()
}

// sendKeepAlives sends a keepalive on each connection. If the primary connection is unhealthy, it
// also dials a second node. It does not dial while no connection is up, because the driver is
// already trying all nodes.
func (c *Core) sendKeepAlives() {
	c.scheduleKeepAlive()
	c.postponed.urgentSent = c.isUrgent()
	// The idle timeout decays gradually, because a slow cluster tends to stay slow for a while.
	c.idleTimeout = max(c.idleTimeout*7/8, c.minIdleTimeout())
	if c.conns.anyUp() && c.primaryUnhealthy() {
		c.dial(1 - c.conns.primary)
		if c.secondaryIsolated() {
			c.emit(Replace{Conn: 1 - c.conns.primary})
		}
	}
	for id := range ConnID(numConns) {
		if c.conns.byID[id].up {
			c.sendKeepAlive(id)
		}
	}
}

// primaryUnhealthy reports whether the primary connection is down or suspect, its node has no
// quorum, or a keepalive on it has timed out.
func (c *Core) primaryUnhealthy() bool {
	p := &c.conns.byID[c.conns.primary]
	return !p.up || (p.noQuorum && c.now >= p.noQuorumAt+c.retryInterval()) || c.conns.primarySuspect ||
		(p.oldestKeepAlive != 0 && c.now-p.oldestSentAt >= c.keepAliveInterval())
}

// secondaryIsolated reports whether to look for a third node, because the node of the secondary
// connection may be partitioned from the cluster.
//
// A node that has a leader may only be slow, and closing its connection would discard the
// confirmations that are on their way. Until the session is in jeopardy, an election is the more
// likely cause, and more connections would add to the cluster's load.
func (c *Core) secondaryIsolated() bool {
	s := &c.conns.byID[1-c.conns.primary]
	return c.inJeopardy && s.up && s.noLeader
}

func (c *Core) sendKeepAlive(id ConnID) {
	number := c.validity.recordSend(c.now, id)
	if p := &c.conns.byID[id]; p.oldestKeepAlive == 0 {
		p.oldestKeepAlive, p.oldestSentAt = number, c.now
	}
	c.emit(Send{Conn: id, Message: KeepAlive{Ref: c.ref, Number: number, Urgent: c.isUrgent()}})
}

// sendOpen sends or retries the OpenRequest on every connection that is up.
func (c *Core) sendOpen() {
	if !c.conns.anyUp() || (c.openRetry.started && c.now < c.openRetry.retryAt) {
		return
	}
	if !c.openRetry.started {
		c.openRetry = retryState{started: true, firstSent: c.now}
	} else if c.now >= c.openRetry.firstSent+c.keepAliveInterval() {
		c.dial(1 - c.conns.primary)
	}
	c.openRetry.retryAt = c.now + c.retryInterval()
	msg := OpenRequest{ID: c.ref.ID, TTL: c.cfg.TTL, Grace: c.cfg.Grace}
	for id := range ConnID(numConns) {
		if c.conns.byID[id].up && c.openRetry.awaited.add(id) {
			c.emit(Send{Conn: id, Message: msg})
		}
	}
}

// sendCloses sends or retries the CloseRequests of earlier sessions, and drops the sessions whose
// TTL has passed.
func (c *Core) sendCloses() {
	kept := c.closingSessions[:0]
	for _, old := range c.closingSessions {
		if c.now >= old.expiresAt {
			continue
		}
		isDue := c.now >= old.notBefore && (!old.retry.started || c.now >= old.retry.retryAt)
		if best := c.conns.preferredConn(); best != noConn && isDue {
			old.retry.started, old.retry.retryAt = true, c.now+c.retryInterval()
			if old.retry.awaited.add(best) {
				c.emit(Send{Conn: best, Message: CloseRequest{Ref: old.ref, Lost: old.lost}})
			}
		}
		kept = append(kept, old)
	}
	c.closingSessions = kept
	if c.phase == stopping && len(c.closingSessions) == 0 {
		c.stop(nil)
	}
}

// stop shuts down the core and emits Closed.
func (c *Core) stop(reason any) {
	c.phase = stopped
	c.closingSessions = nil
	c.hangUp(c.conns.primary)
	c.hangUp(1 - c.conns.primary)
	c.emit(Closed{Reason: reason})
}
