package sim

import (
	"time"

	"github.com/lockd/lockd/session"
)

// expiryMonitor detects sessions that a leader expires too early. It tracks the keepalives that the
// leader receives, independently of the leader's session.Keeper. All times exclude the node's
// pauses; see server.activeTime.
type expiryMonitor struct {
	oracle   *oracle
	node     int
	lastSeen map[session.Ref]time.Duration
	expiring map[session.Ref]struct{}
}

// newExpiryMonitor returns the monitor for a new leadership of the given node.
func (o *oracle) newExpiryMonitor(node int) *expiryMonitor {
	return &expiryMonitor{
		oracle:   o,
		node:     node,
		lastSeen: map[session.Ref]time.Duration{},
		expiring: map[session.Ref]struct{}{},
	}
}

// startSession records that the leader has started tracking a session, which receives its full TTL.
func (m *expiryMonitor) startSession(ref session.Ref, now time.Duration) { m.lastSeen[ref] = now }

// recordKeepAlive records that the leader has received ka.
func (m *expiryMonitor) recordKeepAlive(ka session.KeepAlive, now time.Duration) {
	if prev, ok := m.lastSeen[ka.Life]; ok {
		m.lastSeen[ka.Life] = max(prev, now-ka.Age)
	}
}

// checkExpiry checks that the leader was active for the session's full TTL without receiving a
// keepalive.
func (m *expiryMonitor) checkExpiry(ref session.Ref, now time.Duration) {
	if _, ok := m.expiring[ref]; ok {
		return // the expiry was proposed earlier and is not yet applied
	}
	m.expiring[ref] = struct{}{}
	lastSeen, ok := m.lastSeen[ref]
	if !ok {
		m.oracle.env.fail("node %d expires untracked session %v", m.node, ref)
		return
	}
	if period := m.oracle.renewalPeriods[ref]; now-lastSeen < period-period/100-time.Millisecond {
		m.oracle.env.fail("node %d expires session %v after only %v of active time", m.node, ref, now-lastSeen)
	}
}
