package clientcore

import (
	"encoding/binary"
	"math"
	"time"
)

// Receive processes a message from the connection of a slot. It ignores late, duplicate and
// unexpected messages.
func (c *Core) Receive(now time.Duration, s ConnID, msg Message) {
	c.advance(now)
	c.recordActivity(s)
	switch msg := msg.(type) {
	case OpenResponse:
		c.handleOpenResponse(s, msg)
	case KeepAliveResponse:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.handleKeepAliveResponse(s, msg)
		}
	case Response:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.handleResponse(s, msg)
		}
	case Revoked:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.calls.handleRevoked(c, msg)
		}
	case CloseResponse:
		c.handleCloseResponse(msg.Ref)
	// Do not react immediately: when the leader fails, every node sends this to all of its clients.
	// The first keepalive that is due one retry interval later dials another node.
	case NoQuorum:
		if s < slotCount && !c.conns.slots[s].noQuorum {
			c.conns.slots[s].noQuorum, c.conns.slots[s].noQuorumAt = c.conns.slots[s].up, c.now
		}
	case LeaderStatus:
		c.conns.setLeader(s, msg.IsLeader)
	case OpenRequest, KeepAlive, Request, CloseRequest:
	}
	c.step()
}

// accept reports whether a message is for the current, open session. If the message's cluster time
// shows that the local clock has paused, accept ends the session and returns false.
func (c *Core) accept(ref Ref, clusterTime time.Duration) bool {
	if c.phase != open || ref != c.ref {
		return false
	}
	if c.validity.clockPaused(c.now, clusterTime) {
		c.loseSession(LossClock)
		return false
	}
	return true
}

func (c *Core) handleOpenResponse(s ConnID, resp OpenResponse) {
	if c.phase != opening || !c.openRetry.started || resp.ID != c.ref.ID || s >= slotCount {
		return
	}
	switch resp.Code {
	case Done:
		if resp.Index == 0 {
			return
		}
		c.phase = open
		c.conns.markHealthy(s)
		c.observeLatency(c.now - c.openRetry.firstSent)
		c.ref.Index = resp.Index
		c.validity.extend(c.openRetry.firstSent, resp.ClusterTime)
		c.emit(Opened{Ref: c.ref})
		c.keepAliveAt = c.openRetry.firstSent + c.firstKeepAliveDelay()
		c.selectPrimary(s)
	case Rejected:
		c.calls.closeAll(c)
		c.stop(resp.Body)
	default:
		c.openRetry.retryAt = c.now + max(backoff(c.openRetry.tries), resp.Wait)
		c.openRetry.tries++
	}
}

// selectPrimary makes the connection that delivered the OpenResponse the primary one.
//
// That response does not prove that the node can confirm keepalives, because it may forward the
// leader's responses while it lags in applying the log. If half of the validity period has already
// passed, there is no time to test the node. The other connection, which was dialed long before, is
// then kept.
func (c *Core) selectPrimary(s ConnID) {
	switch {
	case !c.conns.slots[s].up:
	case c.now < c.validity.jeopardy():
		c.promote(s)
	default:
		c.conns.primary, c.conns.suspect = s, false
	}
}

// firstKeepAliveDelay returns the time until the first keepalive. It includes jitter, so that
// sessions opened together do not send their keepalives together.
func (c *Core) firstKeepAliveDelay() time.Duration {
	half := c.interval() / 2
	return half + time.Duration(c.jitter()*float64(half))
}

// jitter returns a number between 0 and 1 that is derived from the session ID.
func (c *Core) jitter() float64 {
	// IDs may share a prefix.
	bits := binary.BigEndian.Uint16(c.cfg.ID[:]) ^ binary.BigEndian.Uint16(c.cfg.ID[4:])
	return float64(bits) / math.MaxUint16
}

func (c *Core) handleKeepAliveResponse(s ConnID, resp KeepAliveResponse) {
	switch resp.Code {
	case SessionUnknown:
		c.loseSession(LossUnknown)
	case Done:
		unhealthy := c.primaryUnhealthy()
		c.conns.markHealthy(s)
		sent, ok := c.validity.confirm(resp.Number, resp.ClusterTime)
		if s < slotCount && resp.Number >= c.conns.slots[s].oldestKeepAlive {
			c.conns.slots[s].oldestKeepAlive, c.conns.slots[s].oldestSentAt = c.validity.next(s, resp.Number)
		}
		if ok {
			c.observeLatency(c.now - sent.at)
		}
		if ok && resp.Number == c.validity.number {
			c.align(resp.Cycle)
		}
		switch {
		case !ok:
		case sent.slot == c.conns.primary:
			c.hangUp(1 - sent.slot)
		case unhealthy && c.conns.slots[sent.slot].up:
			c.promote(sent.slot)
		}
	default: // not renewed, but not expired; a later keepalive may succeed
	}
}

// align moves the next keepalive to the middle of one of the node's batching cycles, so that the
// keepalives of all its clients arrive together. The node has just started a cycle. The keepalive
// is only ever moved earlier, by at most a quarter of the remaining time.
func (c *Core) align(cycle time.Duration) {
	if wait := c.keepAliveAt - c.now; cycle > 0 && cycle <= wait/4 {
		c.keepAliveAt -= (wait - cycle/2) % cycle
	}
}

func (c *Core) handleResponse(s ConnID, resp Response) {
	if resp.Code == SessionUnknown {
		c.loseSession(LossUnknown)
		return
	}
	if resp.Code != Retry {
		c.conns.markHealthy(s)
	}
	c.calls.handleResponse(c, s, resp)
	if c.conns.suspect && s == 1-c.conns.primary && c.conns.slots[s].up && resp.Code != Retry {
		c.promote(s)
	}
}

func (c *Core) handleCloseResponse(ref Ref) {
	for i := range c.closing {
		if c.closing[i].ref == ref {
			c.closing = append(c.closing[:i], c.closing[i+1:]...)
			return
		}
	}
}
