package clientcore

import (
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// confirmationAllowance is the time that an idle session leaves for the response to a keepalive
// within the first half of its validity period. It keeps sessions with a short TTL on the regular
// schedule, because they have no time to spare in a failover.
const confirmationAllowance = 500 * time.Millisecond

// postponement tracks the effect of a postponed keepalive. Until a later keepalive is confirmed,
// the session is behind: its validity deadline is earlier than on the regular schedule. The first
// call of such a session sends an urgent keepalive, and grants are withheld until the session has
// caught up. A holder therefore survives the same outages as if its session had never been idle.
type postponement struct {
	regularUntil time.Duration // validity deadline that the postponed keepalive would have set
	urgentSent   bool          // an urgent keepalive was sent since the session was last idle
	withheld     []Response    // grants that arrived while the session was behind, oldest first
}

// StopPostponing keeps this and all later sessions on the regular keepalive schedule, even while
// they are idle.
func (c *Core) StopPostponing(now time.Duration) {
	c.advance(now)
	c.neverPostpone = true
	c.step()
}

// idleKeepAliveInterval returns the time between the keepalives of an idle session. Such a session
// skips at most one keepalive, and the leader continues to report it as connected.
func (c *Core) idleKeepAliveInterval() time.Duration {
	limit := min(session.MaxKeepAliveInterval(c.cfg.effectiveTTL()), c.validity.period/2-confirmationAllowance)
	return max(c.keepAliveInterval(), limit)
}

// mayPostpone reports whether the session is idle and is permitted to postpone its next keepalive.
// An idle session has no holds, no calls and no sign of a failure, so its loss costs no lock and no
// queue position.
func (c *Core) mayPostpone() bool {
	primary := &c.conns.byID[c.conns.primary]
	return len(c.calls.byID) == 0 && primary.permitsPostponing && !c.neverPostpone &&
		primary.up && primary.oldestKeepAlive == 0 && !primary.noQuorum && !c.conns.byID[1-c.conns.primary].requested
}

// recordPostponement records that a keepalive is postponed, if that is the case. It must run before
// an input can end the idle period.
func (c *Core) recordPostponement() {
	if c.now >= c.keepAliveAt && c.idleKeepAliveAt > c.keepAliveAt && c.mayPostpone() {
		c.postponed.regularUntil, c.postponed.urgentSent = c.keepAliveAt+c.validity.period, false
	}
}

// isBehind reports whether a postponed keepalive has left the validity deadline earlier than it
// would be on the regular schedule.
func (c *Core) isBehind() bool { return c.validity.until < c.postponed.regularUntil }

// isUrgent reports whether a call may be waiting for the confirmation of the next keepalive.
func (c *Core) isUrgent() bool { return c.isBehind() && len(c.calls.byID) > 0 }

// withholdGrant stores a grant that arrives while the session is behind, and reports whether it did
// so. The call proceeds as if the network had delayed the grant. A lease is never withheld, because
// it does not depend on the session's validity.
func (c *Core) withholdGrant(resp Response) bool {
	if resp.Code != Granted || !c.isBehind() {
		return false
	}
	if call := c.calls.bySeq[resp.Seq]; call == nil || !call.isAcquire() || call.op.Lease {
		return false
	}
	if !slices.ContainsFunc(c.postponed.withheld, func(r Response) bool { return r.Seq == resp.Seq }) {
		c.postponed.withheld = append(c.postponed.withheld, resp)
	}
	return true
}

// HasWithheld reports whether the core has stored a Response, including its Body, to process it
// later. Otherwise, it passes a Body on in the next Output or drops it.
func (c *Core) HasWithheld() bool { return len(c.postponed.withheld) > 0 }

// deliverWithheld processes the withheld grants once the session has caught up.
func (c *Core) deliverWithheld() {
	if c.isBehind() {
		return
	}
	for _, resp := range c.postponed.withheld {
		c.calls.handleResponse(c, noConn, resp)
	}
	c.postponed.withheld = nil
}
