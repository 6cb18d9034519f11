package clientcore

import (
	"encoding/binary"
	"math"
	"slices"
	"time"
)

// Receive processes a message from a connection. It ignores late, duplicate and unexpected
// messages.
func (c *Core) Receive(now time.Duration, id ConnID, msg Message) {
	c.advance(now)
	c.recordActivity(id)
	switch msg := msg.(type) {
	case OpenResponse:
		c.handleOpenResponse(id, msg)
	case KeepAliveResponse:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.handleKeepAliveResponse(id, msg)
		}
	case Response:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.handleResponse(id, msg)
		}
	case Revoked:
		if c.accept(msg.Ref, msg.ClusterTime) {
			c.calls.handleRevoked(c, msg)
		}
	case CloseResponse:
		c.handleCloseResponse(id, msg)
	case Throttle:
		c.calls.limit.Set(msg.Limit)
	// Do not dial another node immediately, because every node sends NoQuorum to all of its clients
	// when the leader fails. If the condition lasts for a retry interval, the next keepalive dials
	// another node.
	case NoQuorum:
		if id < numConns && !c.conns.byID[id].noQuorum {
			c.conns.byID[id].noQuorum, c.conns.byID[id].noQuorumAt = c.conns.byID[id].up, c.now
		}
	case LeaderStatus:
		c.conns.setLeader(id, msg)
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

func (c *Core) handleOpenResponse(id ConnID, resp OpenResponse) {
	if c.phase != opening || !c.openRetry.started || resp.ID != c.ref.ID || id >= numConns {
		return
	}
	c.openRetry.awaited.remove(id)
	switch resp.Code {
	case Done:
		if resp.Index == 0 {
			return
		}
		c.phase = open
		c.conns.markHealthy(id)
		c.observeLatency(c.now - c.openRetry.firstSent)
		c.ref.Index = resp.Index
		c.validity.extend(c.openRetry.firstSent, resp.ClusterTime)
		c.emit(Opened{Ref: c.ref})
		c.scheduleFirstKeepAlive(c.openRetry.firstSent)
		c.selectPrimary(id)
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
// That response does not prove that the node can confirm keepalives, because the node may forward
// the leader's responses while it lags in applying the log. If half of the validity period has
// already passed, there is no time to test the node and then dial another. In that case the other
// connection is kept open as a fallback.
func (c *Core) selectPrimary(id ConnID) {
	switch {
	case !c.conns.byID[id].up:
	case c.now < c.validity.jeopardyAt():
		c.makePrimary(id)
	default:
		c.conns.primary, c.conns.primarySuspect = id, false
	}
}

// jitter returns a number between 0 and 1 that is derived from the session ID.
func (c *Core) jitter() float64 {
	// Mix two parts of the ID, because IDs may share a prefix.
	bits := binary.BigEndian.Uint16(c.cfg.ID[:]) ^ binary.BigEndian.Uint16(c.cfg.ID[4:])
	return float64(bits) / math.MaxUint16
}

func (c *Core) handleKeepAliveResponse(id ConnID, resp KeepAliveResponse) {
	switch resp.Code {
	case SessionUnknown:
		c.loseSession(LossUnknown)
	case Done:
		unhealthy := c.primaryUnhealthy()
		c.conns.markHealthy(id)
		sent, ok := c.validity.confirm(resp.Number, resp.ClusterTime)
		if id < numConns && resp.Number >= c.conns.byID[id].oldestKeepAlive {
			conn := &c.conns.byID[id]
			conn.oldestKeepAlive, conn.oldestSentAt = c.validity.nextUnconfirmed(id, resp.Number)
			conn.permitsPostponing = resp.MayPostpone
		}
		if ok {
			c.observeLatency(c.now - sent.at)
		}
		if ok && resp.Number == c.validity.lastNumber {
			c.alignKeepAlive(resp.Cycle)
		}
		switch {
		case !ok:
		case sent.conn == c.conns.primary:
			c.hangUp(1 - sent.conn)
		case unhealthy && c.conns.byID[sent.conn].up:
			c.makePrimary(sent.conn)
		}
	default: // not renewed, but not expired; a later keepalive may succeed
	}
}

func (c *Core) handleResponse(id ConnID, resp Response) {
	if resp.Code == SessionUnknown {
		c.loseSession(LossUnknown)
		return
	}
	if resp.Code != Retry {
		c.conns.markHealthy(id)
	}
	if !c.withholdGrant(resp) {
		c.calls.handleResponse(c, id, resp)
	}
	if c.conns.primarySuspect && id == 1-c.conns.primary && c.conns.byID[id].up && resp.Code != Retry {
		c.makePrimary(id)
	}
}

func (c *Core) handleCloseResponse(id ConnID, resp CloseResponse) {
	i := slices.IndexFunc(c.closingSessions, func(s closingSession) bool { return s.ref == resp.Ref })
	switch {
	case i < 0:
	case resp.Failed:
		c.closingSessions[i].retry.awaited.remove(id)
	default:
		c.closingSessions = slices.Delete(c.closingSessions, i, i+1)
	}
}
