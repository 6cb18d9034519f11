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
	period time.Duration
	margin time.Duration
	until  time.Duration
	number uint64 // number of the newest keepalive
	sent   []sentKeepAlive

	hasOffset bool
	// offset is an upper bound on cluster time minus local time, as of the send time on which until
	// is based.
	offset time.Duration
}

// sentKeepAlive records a keepalive, with the time read before it was passed to its connection.
type sentKeepAlive struct {
	number uint64
	at     time.Duration
	slot   ConnID
}

// newValidity returns the validity of a session that the cluster ends ttl after it receives a
// keepalive. The factor 0.99 covers the combined clock drift of client and leader. The margin
// covers delays in the client itself.
func newValidity(ttl time.Duration) validity {
	margin := min(ttl/10, time.Second)
	return validity{period: ttl/100*99 - margin, margin: margin}
}

// send records a keepalive that is about to be sent on slot, and returns its number.
func (v *validity) send(now time.Duration, slot ConnID) uint64 {
	v.number++
	if len(v.sent) == maxUnconfirmed {
		v.sent = append(v.sent[:0], v.sent[1:]...)
	}
	v.sent = append(v.sent, sentKeepAlive{number: v.number, at: now, slot: slot})
	return v.number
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

// discard removes the keepalive at index i and all those sent no later than at, because their
// responses could not extend the deadline.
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
	v.hasOffset = clusterTime > 0
	v.offset = clusterTime - sent
}

// breakDeadline returns the time at which a hold ends, given that its revocation arrives now.
//
// The cluster does not grant the lock to another client until both the grace period and the TTL
// have passed since it decided the break. It also sends the revocation before it confirms any later
// keepalive. The last confirmed keepalive was therefore sent before the break, and it is safe to
// count from its send time.
func (v *validity) breakDeadline(now, grace, ttl time.Duration) time.Duration {
	return min(now+grace, v.until-v.period+newValidity(max(grace, ttl)).period)
}

// jeopardy returns the time at which half of the validity period has passed.
func (v *validity) jeopardy() time.Duration { return v.until - v.period/2 }

// clockPaused reports whether a message received at now shows that the local clock has paused, for
// example while a hypervisor suspended the VM. The validity deadline may then have passed
// unnoticed.
//
// The test is whether cluster time has gained more on the local clock than drift and margin allow,
// since the send time on which the deadline is based. Cluster time never runs fast, and network
// delay only makes it appear older, so no other explanation remains.
func (v *validity) clockPaused(now, clusterTime time.Duration) bool {
	drift := (now - (v.until - v.period)) / 100
	return v.hasOffset && clusterTime > 0 && clusterTime-now > v.offset+v.margin+drift
}

// next returns the number and send time of the first unconfirmed keepalive on slot whose number is
// greater than after. It returns zeros if there is none.
func (v *validity) next(slot ConnID, after uint64) (number uint64, at time.Duration) {
	for _, k := range v.sent {
		if k.slot == slot && k.number > after {
			return k.number, k.at
		}
	}
	return 0, 0
}
