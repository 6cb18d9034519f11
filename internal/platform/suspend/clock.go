package suspend

import "time"

// A Clock measures the time since its creation, including any time for which the host has been
// suspended. It is safe for concurrent use if its source of suspended time is. The zero value is not
// usable.
type Clock struct {
	start          time.Time // creation time, with a monotonic reading
	readSuspended  func() time.Duration
	startSuspended time.Duration // result of readSuspended at start
}

// NewClock returns a Clock that starts at zero. The function readSuspended must return the total
// time for which the host has been suspended. If it is nil, [NewMeter] is used.
func NewClock(readSuspended func() time.Duration) Clock {
	if readSuspended == nil {
		readSuspended = NewMeter()
	}
	return Clock{start: time.Now(), readSuspended: readSuspended, startSuspended: readSuspended()}
}

// Start returns the time at which the Clock was created, with a monotonic reading.
func (c *Clock) Start() time.Time { return c.start }

// Monotonic returns the time since the Clock was created. It may exclude suspended time.
func (c *Clock) Monotonic() time.Duration { return time.Since(c.start) }

// Suspended returns how long the host has been suspended since the Clock was created.
func (c *Clock) Suspended() time.Duration { return max(c.readSuspended()-c.startSuspended, 0) }

// Now returns the sum of [Clock.Monotonic] and [Clock.Suspended], which it reads in that order. A
// suspend between the two readings is therefore included.
func (c *Clock) Now() time.Duration { return c.Monotonic() + c.Suspended() }

// ToTime converts a value on the scale of [Clock.Now] to a time with a monotonic reading, for
// comparison with [time.Now]. The result does not account for later suspends.
func (c *Clock) ToTime(reading time.Duration) time.Time { return c.start.Add(reading - c.Suspended()) }
