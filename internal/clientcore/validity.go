package clientcore

import "time"

// maxUnconfirmed limits the number of keepalives whose send times are kept. With five keepalives
// per TTL on each of two connections, only the latest twenty can matter. Confirming an older one
// would not move the validity deadline past the current time.
const maxUnconfirmed = 32

// validity computes the client's validity deadline.
//
// It keeps at most maxUnconfirmed keepalives in sent, with increasing numbers and non-decreasing
// send times.
type validity struct {
	// period is how long a confirmed keepalive keeps the session valid, from its send time.
	period     time.Duration
	margin     time.Duration
	until      time.Duration
	lastNumber uint64 // number of the newest keepalive
	sent       []sentKeepAlive

	hasClockOffset bool
	// clockOffset is an upper bound on the difference between cluster time and local time. It was
	// measured with the last message that extended the deadline.
	clockOffset time.Duration
}

// sentKeepAlive records a keepalive, and its send time. The clock is read before the keepalive is
// passed to its connection.
type sentKeepAlive struct {
	number uint64
	at     time.Duration
	conn   ConnID
}

// newValidity returns the validity of a session that the cluster ends ttl after it receives a
// keepalive. The factor 0.99 covers the combined clock drift of client and leader. The margin
// covers delays in the client itself.
func newValidity(ttl time.Duration) validity {
	margin := min(ttl/10, time.Second)
	return validity{period: ttl/100*99 - margin, margin: margin}
}

// recordSend records a keepalive that is about to be sent on a connection, and returns its number.
func (v *validity) recordSend(now time.Duration, conn ConnID) uint64 {
	v.lastNumber++
	if len(v.sent) == maxUnconfirmed {
		v.sent = append(v.sent[:0], v.sent[1:]...)
	}
	v.sent = append(v.sent, sentKeepAlive{number: v.lastNumber, at: now, conn: conn})
	return v.lastNumber
}

// confirm extends the deadline for the keepalive with the given number. It returns false if that
// keepalive is not outstanding.
func (v *validity) confirm(number uint64, clusterTime time.Duration) (sentKeepAlive, bool) {
	for i, k := range v.sent {
		if k.number != number {
			continue
		}
		v.extend(k.at, clusterTime)
		v.discard(i, k.at)
		return k, true
	}
	return sentKeepAlive{}, false
}

// discard removes the keepalive at index i. It also removes the keepalives that were sent at or
// before the given time, because their responses could not extend the deadline.
func (v *validity) discard(i int, at time.Duration) {
	kept := v.sent[:0]
	for j, k := range v.sent {
		if j != i && k.at > at {
			kept = append(kept, k)
		}
	}
	v.sent = kept
}

// extend sets the deadline to one validity period after the send time of a confirmed message. It
// never moves the deadline back.
func (v *validity) extend(sent, clusterTime time.Duration) {
	if sent+v.period <= v.until {
		return
	}
	v.until = sent + v.period
	v.hasClockOffset = clusterTime > 0
	v.clockOffset = clusterTime - sent
}

// breakDeadline returns the time at which a broken hold ends, given that its revocation arrives
// now.
//
// After a break, the cluster waits for the longer of the grace period and the TTL before it grants
// the lock to another client. The client cannot observe when that wait started. However, the
// cluster sends the revocation before it confirms any later keepalive. The last confirmed keepalive
// was therefore sent before the break, and it is safe to count from its send time.
func (v *validity) breakDeadline(now, grace, ttl time.Duration) time.Duration {
	return min(now+grace, v.until-v.period+newValidity(max(grace, ttl)).period)
}

// jeopardyAt returns the time at which half of the validity period has passed.
func (v *validity) jeopardyAt() time.Duration { return v.until - v.period/2 }

// clockPaused reports whether a message received at now shows that the local clock has paused, for
// example while a hypervisor suspended the VM. The validity deadline may then have passed
// unnoticed.
//
// It compares how far the two clocks have advanced since the deadline was last extended. Cluster
// time never runs fast, and network delay only makes it appear older. If cluster time is ahead by
// more than the allowed drift plus the margin, the local clock must have paused.
func (v *validity) clockPaused(now, clusterTime time.Duration) bool {
	drift := (now - (v.until - v.period)) / 100
	return v.hasClockOffset && clusterTime > 0 && clusterTime-now > v.clockOffset+v.margin+drift
}

// nextUnconfirmed returns the number and send time of the first unconfirmed keepalive on a
// connection, skipping numbers up to afterNumber. It returns zeros if there is none.
func (v *validity) nextUnconfirmed(conn ConnID, afterNumber uint64) (number uint64, at time.Duration) {
	for _, k := range v.sent {
		if k.conn == conn && k.number > afterNumber {
			return k.number, k.at
		}
	}
	return 0, 0
}
