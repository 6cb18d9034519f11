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
	// slowStreak is the number of consecutive intervals, up to lastStep, that were longer than
	// MaxCountedInterval.
	slowStreak int
	// counted is the counted time as of lastStep.
	counted time.Duration
	// highWater is the largest value that at has returned.
	highWater time.Duration
	// offset is cluster time minus counted time. It is set once per term.
	offset time.Duration
}

// at returns the counted time at the monotonic time now. The time since the last iteration may
// still be discarded, so at includes at most MaxLoopInterval of it. The result never decreases.
func (c *clock) at(now time.Duration) time.Duration {
	c.highWater = max(c.highWater, c.counted+min(max(now-c.lastStep, 0), MaxLoopInterval))
	return c.highWater
}

// upperBound returns the largest counted time that the monotonic time now can turn out to have.
func (c *clock) upperBound(now time.Duration) time.Duration {
	return max(c.at(now), c.counted+min(now-c.lastStep, c.intervalLimit()))
}

// intervalLimit returns how much of the time since the last iteration can count.
func (c *clock) intervalLimit() time.Duration {
	if c.slowStreak >= maxSlowIterations {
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
	if elapsed <= MaxCountedInterval || c.slowStreak >= maxSlowIterations {
		c.counted += min(max(elapsed, 0), c.intervalLimit())
	}
	if c.slowStreak++; elapsed <= MaxCountedInterval {
		c.slowStreak = 0
	}
}

// toMonotonic returns the earliest monotonic time at which the counted time reaches at, assuming
// that no iteration is late.
func (c *clock) toMonotonic(at time.Duration) time.Duration { return c.lastStep + at - c.counted }

// A leader is unfit if its loop was stalled for more than half of a measurement window.
const (
	unfitWindow = 10 * time.Second
	// minUnfitStalls is the minimum number of stalls in a window. It distinguishes a chronically
	// slow leader from one that had a long pause.
	minUnfitStalls = 4
)

// stallDetector measures how long the loop was stalled, to detect an unfit leader.
type stallDetector struct {
	lastStep, windowStart time.Duration // monotonic times
	stalled               time.Duration
	stalls                int
	unfit                 bool
}

func (d *stallDetector) step(now time.Duration) {
	if elapsed := now - d.lastStep; elapsed > StallThreshold {
		d.stalled += elapsed
		d.stalls++
	}
	d.lastStep = now
	window := now - d.windowStart
	if window >= 0 && window < unfitWindow {
		return
	}
	d.unfit = d.stalls >= minUnfitStalls && 2*d.stalled > window
	d.windowStart, d.stalled, d.stalls = now, 0, 0
}
