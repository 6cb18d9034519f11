package client

import (
	"time"

	"github.com/lockd/lockd/internal/platform/suspend"
)

// A clock measures client time: the time since the clock was created, including any time during
// which the host was suspended. Validity deadlines are stored in client time because Go's monotonic
// clock may stop during a suspend. A clock is safe for concurrent use.
type clock struct {
	base          time.Time // creation time, with a monotonic reading
	readSuspended func() time.Duration
	baseSuspended time.Duration // value of readSuspended at base
}

func newClock(readSuspended func() time.Duration) clock {
	c := clock{base: time.Now(), readSuspended: readSuspended}
	if c.readSuspended == nil {
		c.readSuspended = suspend.NewMeter()
	}
	c.baseSuspended = c.readSuspended()
	return c
}

// monotonic returns the time since base. It may exclude time during which the host was suspended.
func (c *clock) monotonic() time.Duration { return time.Since(c.base) }

// suspended returns how long the host has been suspended since base. The monotonic clock does not
// count that time.
func (c *clock) suspended() time.Duration { return max(c.readSuspended()-c.baseSuspended, 0) }

// now returns the current client time.
func (c *clock) now() time.Duration { return c.monotonic() + c.suspended() }

// toTime converts a client time to a time.Time with a monotonic reading.
func (c *clock) toTime(clientTime time.Duration) time.Time {
	return c.base.Add(clientTime - c.suspended())
}

// safetyMargin returns the margin that the client subtracts from a TTL when it computes a validity
// deadline. The margin allows for scheduling delays in the client.
func safetyMargin(ttl time.Duration) time.Duration { return min(ttl/10, time.Second) }
