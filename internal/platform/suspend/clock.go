package suspend

import "time"

// A Clock adds the time for which the host has been suspended to Go's monotonic clock. It is safe
// for concurrent use if its source of suspended time is. The zero value is not usable.
type Clock struct {
	start         time.Time // creation time, with a monotonic reading
	readSuspended func() time.Duration
	isRelative    bool          // whether suspends before start are excluded
	baseSuspended time.Duration // value of readSuspended at start, if isRelative
}

// NewClock returns a Clock that adds the results of readSuspended unchanged. Its readings include
// earlier suspends, so they are comparable only with each other. The function readSuspended must
// return the total time for which the host has been suspended. If it is nil, [NewMeter] is used.
func NewClock(readSuspended func() time.Duration) Clock {
	c := Clock{start: time.Now(), readSuspended: readSuspended}
	if c.readSuspended == nil {
		c.readSuspended = NewMeter()
	}
	return c
}

// NewRelativeClock is like [NewClock], but the Clock starts at zero and counts only later suspends.
// Its suspended time is never negative.
func NewRelativeClock(readSuspended func() time.Duration) Clock {
	c := NewClock(readSuspended)
	c.isRelative = true
	c.baseSuspended = c.readSuspended()
	return c
}

// Start returns the time at which the Clock was created, with a monotonic reading.
func (c *Clock) Start() time.Time { return c.start }

// Monotonic returns the time since the Clock was created. It may exclude suspended time.
func (c *Clock) Monotonic() time.Duration { return time.Since(c.start) }

// Suspended returns the suspended time that the Clock adds to [Clock.Monotonic].
func (c *Clock) Suspended() time.Duration {
	total := c.readSuspended()
	if c.isRelative {
		return max(total-c.baseSuspended, 0)
	}
	return total
}

// Now returns the sum of [Clock.Monotonic] and [Clock.Suspended], which it reads in that order. A
// suspend between the two readings is therefore included.
func (c *Clock) Now() time.Duration { return c.Monotonic() + c.Suspended() }

// ToTime converts a value on the scale of [Clock.Now] to a time with a monotonic reading, for
// comparison with [time.Now]. The result does not account for later suspends.
func (c *Clock) ToTime(reading time.Duration) time.Time { return c.start.Add(reading - c.Suspended()) }
