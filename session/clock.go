package session

import "time"

// Timing of the leader's loop.
const (
	// MaxLoopInterval is the maximum time that the loop may sleep between two iterations.
	MaxLoopInterval = 20 * time.Millisecond
	// StallThreshold is the interval between two iterations above which the loop is considered
	// stalled.
	StallThreshold = 250 * time.Millisecond

	// MaxCountedInterval is the longest interval between two iterations that counts as elapsed
	// time. A longer interval is discarded, because a pause of the loop cannot be distinguished
	// from a clock jump. One clock jump therefore adds at most MaxCountedInterval, which is half of
	// a client's minimum safety margin.
	MaxCountedInterval = 50 * time.Millisecond

	// After maxSlowIterations consecutive intervals longer than MaxCountedInterval, the machine is
	// considered slow. Each further interval then counts for up to maxCountedWhenSlow. Otherwise
	// time would never advance on such a machine.
	maxSlowIterations  = 4
	maxCountedWhenSlow = 100 * time.Millisecond
)

// clock measures counted time: the time during which the leader's loop was running. Pauses and
// forward jumps of the monotonic clock are excluded, so neither can expire a session before its
// client's validity deadline.
//
// Intervals are measured from one iteration to the next, not from the requested wake-up time.
// Otherwise a pause just before a distant wake-up would go undetected.
type clock struct {
	// lastStep is the monotonic time of the last iteration.
	lastStep time.Duration
	// slowIterations is the number of consecutive intervals, up to lastStep, that were longer than
	// MaxCountedInterval.
	slowIterations int
	// countedTime is the counted time as of lastStep.
	countedTime time.Duration
	// highWater is the largest value that countedAt has returned.
	highWater time.Duration
	// offset is cluster time minus counted time. Only Start and LimitStamp change it.
	offset time.Duration
}

// countedAt returns the counted time at the monotonic time now. The result never decreases, and
// never advances faster than the monotonic clock. A deadline that is computed from it therefore
// cannot pass early.
//
// For that, the result must include all of the time since the last iteration that the next
// iteration could count. If that iteration discards the interval instead, the result is constant
// until countedTime has caught up, so discarded intervals do not accumulate.
func (c *clock) countedAt(now time.Duration) time.Duration {
	c.highWater = max(c.highWater, c.countedTime+min(max(now-c.lastStep, 0), c.intervalLimit()))
	return c.highWater
}

// intervalLimit returns the maximum amount of time since the last iteration that can be counted.
func (c *clock) intervalLimit() time.Duration {
	if c.slowIterations >= maxSlowIterations {
		return maxCountedWhenSlow
	}
	return MaxCountedInterval
}

// step advances the clock at the start of an iteration.
func (c *clock) step(now time.Duration) {
	elapsed := now - c.lastStep
	if elapsed < 0 && elapsed > -StallThreshold {
		return // after a small backward jump, wait for the monotonic clock to catch up
	}
	c.lastStep = now
	if elapsed <= MaxCountedInterval || c.slowIterations >= maxSlowIterations {
		c.countedTime += min(max(elapsed, 0), c.intervalLimit())
	}
	c.slowIterations++
	if elapsed <= MaxCountedInterval {
		c.slowIterations = 0
	}
}

// toMonotonic returns the earliest monotonic time at which the counted time reaches target,
// assuming that no iteration is late.
func (c *clock) toMonotonic(target time.Duration) time.Duration {
	return c.lastStep + target - c.countedTime
}

// A leader should transfer leadership if its loop was stalled for more than half of stallWindow.
const (
	stallWindow = 10 * time.Second
	// minStallsPerWindow is the minimum number of stalls in such a window. It distinguishes a
	// chronically slow leader from one that had a single long pause.
	minStallsPerWindow = 4
)

// stallDetector measures how long the loop was stalled, to detect a leader that is too slow.
type stallDetector struct {
	lastStep, windowStart time.Duration // monotonic times
	stalledTime           time.Duration
	stalls                int
	tooSlow               bool
}

func (d *stallDetector) step(now time.Duration) {
	if elapsed := now - d.lastStep; elapsed > StallThreshold {
		d.stalledTime += elapsed
		d.stalls++
	}
	d.lastStep = now
	window := now - d.windowStart
	if window >= 0 && window < stallWindow {
		return
	}
	d.tooSlow = d.stalls >= minStallsPerWindow && 2*d.stalledTime > window
	d.windowStart = now
	d.stalledTime = 0
	d.stalls = 0
}
