package shed

import "time"

const (
	// minRise and riseInterval are the smallest increase of the demand that counts as a rise, and
	// the minimum time between two rises.
	minRise      = 128
	riseInterval = 400 * time.Millisecond
	// minRises is the number of rises that make an overload lasting. A burst or a stall causes one
	// or two, whatever its size. If requests are already failing, one rise less suffices.
	minRises = 4
	// harmfulWait is the wait from which callers with a timeout of one second are at risk.
	harmfulWait = 750 * time.Millisecond
	// shedPeriod is the time after the last rise for which a gate sheds load.
	shedPeriod = 2 * time.Second
)

// A detector recognizes a lasting overload. It follows the demand, which is the number of requests
// that wait or were dropped since the queue formed. The zero value has seen no queue.
type detector struct {
	dropped   int // requests that were rejected, or abandoned while they waited
	demand    int // at the last rise
	rises     int
	nextRise  time.Time // earliest time of the next rise
	shedUntil time.Time
}

func (d *detector) isShedding(now time.Time) bool { return now.Before(d.shedUntil) }

// observe records the state of the queue at a time when the cluster has completed a request.
func (d *detector) observe(now time.Time, waiting int, longestWait time.Duration) {
	if waiting == 0 && !d.isShedding(now) {
		*d = detector{}
		return
	}
	demand := waiting + d.dropped
	if demand < d.demand+minRise || now.Before(d.nextRise) {
		return
	}
	d.demand, d.nextRise = demand, now.Add(riseInterval)
	d.rises++
	willFail := d.rises >= minRises && longestWait >= harmfulWait
	isFailing := d.rises >= minRises-1 && d.dropped >= minRise
	if willFail || isFailing {
		d.shedUntil = now.Add(shedPeriod)
	}
}
