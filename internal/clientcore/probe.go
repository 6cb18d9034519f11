package clientcore

import "time"

// baseIdleTimeout is how long the core waits for an expected response before it probes the primary
// connection with a keepalive. The timeout for the probe is twice as long, because a node batches
// keepalives for up to 100 ms. The sum of the two timeouts is less than the cluster needs to detect
// a failed leader, so the client is connected to another node by the time a new leader is elected.
const baseIdleTimeout = 100 * time.Millisecond

// minIdleTimeout returns the idle timeout that applies if the cluster has not been slow recently.
func (c *Core) minIdleTimeout() time.Duration { return min(baseIdleTimeout, c.keepAliveInterval()/2) }

// observeLatency raises the idle timeout to a measured response time, so that the normal latency of
// a slow cluster does not trigger probes.
func (c *Core) observeLatency(d time.Duration) {
	c.idleTimeout = max(c.idleTimeout, min(d, c.keepAliveInterval()))
}

// recordActivity records that a message arrived on a connection. If the connection was suspected to
// have failed, it was only slow. The idle timeout then doubles, so that a slow cluster does not
// receive every request twice.
func (c *Core) recordActivity(id ConnID) {
	if id >= numConns || !c.conns.byID[id].up {
		return
	}
	c.conns.byID[id].idleSince, c.conns.byID[id].probed = c.now, false
	if c.conns.primarySuspect && id == c.conns.primary {
		c.conns.primarySuspect = false
		c.idleTimeout = min(2*c.idleTimeout, c.keepAliveInterval())
	}
}

// checkUnresponsive detects a primary connection on which an expected response does not arrive. A
// paused or partitioned node leaves its connections open, so no error would reveal the failure.
//
// The first step is to probe with a keepalive, which nodes prioritize and handle without disk I/O.
// If the probe times out too, the core dials a second node and also sends the in-flight requests to
// that node.
func (c *Core) checkUnresponsive() {
	id := c.conns.primary
	primary := &c.conns.byID[id]
	expecting := primary.up && (c.calls.numSent > 0 || (c.calls.numQueued > 0 && primary.oldestKeepAlive != 0))
	if expecting && !primary.expectsResponse {
		primary.idleSince = c.now
		// With only queued calls, the pending keepalive is the probe.
		primary.probed, primary.probeAt = c.calls.numSent == 0, c.now+c.idleTimeout
	}
	primary.expectsResponse = expecting
	if at, ok := c.nextProbeDeadline(); !ok || c.now < at {
		return
	}
	if !primary.probed {
		c.sendKeepAlive(id)
		primary.probed, primary.probeAt = true, c.now
		return
	}
	c.conns.primarySuspect = true
	c.dial(1 - id)
	if c.conns.byID[1-id].up {
		c.calls.resendInFlight(c, id, 1-id)
	}
}

// probeTimeout returns how long to wait for the response to a probe.
//
// The timeout is short only if the connected node is a healthy leader. If any other node does not
// respond, the most likely cause is that the leader has failed. The remaining nodes are then busy
// accepting the leader's clients, and a second connection from every client would double that load.
// The timeout for such a node is therefore longer and includes jitter.
func (c *Core) probeTimeout(primary *connState) time.Duration {
	if primary.healthy && !primary.isFollower {
		return 2 * c.idleTimeout
	}
	return max(2*c.idleTimeout, c.retryInterval()+time.Duration(2*c.jitter()*float64(c.retryInterval())))
}

// nextProbeDeadline returns the time at which checkUnresponsive takes its next step. It returns
// false if no step is pending.
func (c *Core) nextProbeDeadline() (time.Duration, bool) {
	primary := &c.conns.byID[c.conns.primary]
	if primary.probed {
		return primary.probeAt + c.probeTimeout(primary), primary.expectsResponse && !c.conns.primarySuspect
	}
	return primary.idleSince + c.idleTimeout, primary.expectsResponse && !c.conns.primarySuspect
}
