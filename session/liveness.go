package session

import "time"

// keepAlivesPerTTL is the minimum number of keepalives per TTL of a session that holds or waits for
// a lock.
const keepAlivesPerTTL = 5

// deliveryAllowance is the time that a healthy client's keepalive may spend in batches and on the
// network.
const deliveryAllowance = 500 * time.Millisecond

// maxResendAllowance is the longest time allowed for replacing a lost keepalive. Without this
// limit, a partitioned client with a TTL of ten minutes would be reported as connected for four
// minutes.
const maxResendAllowance = 10 * time.Second

// LivenessState classifies the leader's most recent contact with a session's client.
type LivenessState uint8

// Liveness states.
const (
	// LivenessUnknown means that the session does not exist, or that it has sent no keepalive since
	// the leader changed.
	LivenessUnknown LivenessState = 0
	// LivenessConnected means that keepalives arrive on time.
	LivenessConnected LivenessState = 1
	// LivenessUnresponsive means that keepalives are overdue, but no disconnect was reported.
	LivenessUnresponsive LivenessState = 2
	// LivenessDisconnected means that the session's last known connection has closed.
	LivenessDisconnected LivenessState = 3
)

// Liveness describes the leader's most recent contact with a session's client. All durations are in
// counted time; see [Keeper].
type Liveness struct {
	State LivenessState
	// KeepAliveAge is the time since the last keepalive, or since the session was opened if it has
	// sent none. It is 0 if the state is unknown.
	KeepAliveAge time.Duration
	// DisconnectedFor is the time since the disconnect. It is 0 in all other states.
	DisconnectedFor time.Duration
	// ExpiresIn is the time until the TTL or the disconnect grace period ends, whichever is first.
	// It is at least one millisecond, unless the session does not exist.
	ExpiresIn time.Duration
}

// Liveness returns the liveness of a session as of the last call to Step. It does not modify the
// Keeper.
func (k *Keeper) Liveness(ref Ref) Liveness {
	s := k.sessions[ref]
	if s == nil {
		return Liveness{}
	}
	now := k.clock.countedTime
	l := Liveness{ExpiresIn: max(s.expiresAt()-now, time.Millisecond)}
	if s.expiring { // a later keepalive moves the deadline, but cannot save the session
		l.ExpiresIn = time.Millisecond
	}
	if s.node == noKeepAliveYet {
		return l
	}
	lastKeepAlive := s.deadline - s.params.TTL - jumpMargin
	l.KeepAliveAge = max(now-lastKeepAlive, 0)
	switch {
	case s.disconnectedAt != 0:
		l.State, l.DisconnectedFor = LivenessDisconnected, max(now-s.disconnectedAt, 0)
	case s.expiring || l.KeepAliveAge > overdueAfter(s.params.TTL):
		l.State = LivenessUnresponsive
	default:
		l.State = LivenessConnected
	}
	return l
}

// KeepAliveInterval returns the regular time between the keepalives of a session with the given
// TTL.
func KeepAliveInterval(ttl time.Duration) time.Duration { return ttl / keepAlivesPerTTL }

// MaxKeepAliveInterval returns the longest time between keepalives at which a session with the
// given TTL remains [LivenessConnected]. It allows for one lost keepalive, because a healthy client
// whose node fails sends the next one to another node. An idle session may use the same allowance
// to skip a keepalive.
func MaxKeepAliveInterval(ttl time.Duration) time.Duration {
	interval := KeepAliveInterval(ttl)
	return interval + min(interval, maxResendAllowance)
}

// overdueAfter returns the keepalive age above which a client is unresponsive.
func overdueAfter(ttl time.Duration) time.Duration {
	return MaxKeepAliveInterval(ttl) + deliveryAllowance
}
