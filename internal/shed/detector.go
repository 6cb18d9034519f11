package shed

import "time"

const (
	// A rise is an increase of the demand by 1/riseDivisor of the pending requests, and by at least
	// lightLoad. It can take any time from riseInterval up, so the smallest excess causes rises.
	riseDivisor  = 8
	riseInterval = 400 * time.Millisecond
	// minRises is the number of rises that make an overload lasting. A burst or a stall causes one
	// or two, whatever its size.
	minRises = 4
	// harmfulWait is the wait from which callers with a timeout of two seconds are at risk. Disks
	// that slow down also cause rises, so a shorter wait is harmful only if callers give up.
	harmfulWait = 1250 * time.Millisecond
	// shedPeriod is the time after the last rise or rejection for which a gate sheds load.
	shedPeriod = 2 * time.Second
)

// A sample is the state of a gate at a time when the cluster has completed a request.
type sample struct {
	pending  int           // requests that wait or are in flight
	wait     time.Duration // of the completed request or the oldest waiter, whichever is longer
	hasQueue bool          // at the gate or behind it
}

// A detector recognizes a lasting overload. It follows the demand, which is the number of requests
// that are pending or were dropped since the queue formed. The zero value has seen no queue.
type detector struct {
	dropped   int // requests that were rejected, or abandoned while they waited, since the last rise
	pending   int // at the last rise
	rises     int
	nextRise  time.Time // earliest time of the next rise
	shedUntil time.Time
}

func (d *detector) isShedding(now time.Time) bool { return now.Before(d.shedUntil) }

// keepShedding starts a new shedPeriod.
func (d *detector) keepShedding(now time.Time) { d.shedUntil = now.Add(shedPeriod) }

func (d *detector) observe(now time.Time, s sample) {
	if d.hasRecovered(now, s) {
		*d = detector{}
	}
	minRise := max(d.pending/riseDivisor, lightLoad)
	if !s.hasQueue || s.pending+d.dropped < d.pending+minRise || now.Before(d.nextRise) {
		return
	}
	d.rises++
	isHarmful := s.wait >= harmfulWait || d.dropped >= minRise/2
	if d.rises >= minRises && isHarmful {
		d.keepShedding(now)
	}
	d.pending = s.pending
	d.dropped = 0
	d.nextRise = now.Add(riseInterval)
}

// hasRecovered reports whether the queue that caused the rises is gone. One fast request does not
// show that, because it may have overtaken a queue behind the gate.
func (d *detector) hasRecovered(now time.Time, s sample) bool {
	if !d.shedUntil.IsZero() {
		return !d.isShedding(now)
	}
	return s.pending <= 1 || (!s.hasQueue && s.pending <= d.pending/2)
}
