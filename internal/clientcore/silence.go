package clientcore

import "time"

// baseSilenceTimeout is how long the primary connection may be silent before it is probed with a
// keepalive. The probe is allowed twice as long, because a node batches keepalives for up to 100
// ms. The total is less than the cluster needs to detect a failed leader, so the client is
// connected to another node by the time a new leader is elected.
const baseSilenceTimeout = 100 * time.Millisecond

// waitingKeepAliveInterval is the maximum time between keepalives while a call is queued.
const waitingKeepAliveInterval = time.Second

// minSilenceTimeout returns the silence timeout that applies without recent false alarms.
func (c *Core) minSilenceTimeout() time.Duration { return min(baseSilenceTimeout, c.interval()/2) }

// observeLatency raises the silence timeout to a measured response time, because shorter silences
// are normal for a cluster that is this slow.
func (c *Core) observeLatency(d time.Duration) {
	c.silenceTimeout = max(c.silenceTimeout, min(d, c.interval()))
}

// recordActivity records that a message arrived on a connection. If the connection was suspect,
// that was a false alarm. The timeout then doubles, so that a cluster that is only slow does not
// receive every request twice.
func (c *Core) recordActivity(s ConnID) {
	if s >= slotCount || !c.conns.slots[s].up {
		return
	}
	c.conns.slots[s].silentSince, c.conns.slots[s].probed = c.now, false
	if c.conns.suspect && s == c.conns.primary {
		c.conns.suspect = false
		c.silenceTimeout = min(2*c.silenceTimeout, c.interval())
	}
}

// checkSilence detects a primary connection that is silent while a response is expected. A paused
// or partitioned node leaves its connections open, so no error would reveal it.
//
// The first step is to probe with a keepalive, which nodes prioritize and handle without disk I/O.
// If the probe times out too, the core dials a second node and duplicates the requests in flight
// there.
func (c *Core) checkSilence() {
	s := c.conns.primary
	primary := &c.conns.slots[s]
	expecting := primary.up && (c.calls.numSent > 0 || c.calls.numQueued > 0 && primary.oldestKeepAlive != 0)
	if expecting && !primary.monitored {
		primary.silentSince = c.now
		// With only queued calls, the pending keepalive is the probe.
		primary.probed, primary.probeAt = c.calls.numSent == 0, c.now+c.silenceTimeout
	}
	primary.monitored = expecting
	if at, ok := c.silenceDeadline(); !ok || c.now < at {
		return
	}
	if !primary.probed {
		c.sendKeepAlive(s)
		primary.probed, primary.probeAt = true, c.now
		return
	}
	c.conns.suspect = true
	c.dial(1 - s)
	if c.conns.slots[1-s].up {
		c.calls.duplicate(c, s, 1-s)
	}
}

// probeTimeout returns how long to wait for the response to a probe.
//
// Only a working leader is expected to respond immediately. If any other node is silent, the most
// likely cause is a failed leader. The remaining nodes must then absorb its clients, and a second
// connection from every client would double that load. The timeout is therefore longer and includes
// jitter.
func (c *Core) probeTimeout(primary *conn) time.Duration {
	if primary.healthy && !primary.isFollower {
		return 2 * c.silenceTimeout
	}
	return max(2*c.silenceTimeout, c.retryInterval()+time.Duration(2*c.jitter()*float64(c.retryInterval())))
}

// silenceDeadline returns the time at which checkSilence takes its next step. It returns false if
// no step is pending.
func (c *Core) silenceDeadline() (time.Duration, bool) {
	primary := &c.conns.slots[c.conns.primary]
	if primary.probed {
		return primary.probeAt + c.probeTimeout(primary), primary.monitored && !c.conns.suspect
	}
	return primary.silentSince + c.silenceTimeout, primary.monitored && !c.conns.suspect
}
