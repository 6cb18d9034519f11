package sim

import "time"

// never is a time that the simulation does not reach.
const never = time.Duration(1<<63 - 1)

// clock is a simulated monotonic clock that drifts relative to virtual time and can be stopped.
type clock struct {
	base        time.Duration
	drift       int           // parts per million
	stoppedTime time.Duration // total time spent stopped
	stoppedAt   time.Duration // virtual time of the last call to stop
	stopped     bool
}

// readAt returns the clock's reading at virtual time now.
func (c *clock) readAt(now time.Duration) time.Duration {
	if c.stopped {
		now = c.stoppedAt
	}
	now -= c.stoppedTime
	return c.base + now + now/1_000_000*time.Duration(c.drift) + now%1_000_000*time.Duration(c.drift)/1_000_000
}

// timeOf converts the clock reading t to virtual time, assuming that the clock keeps running. The
// result is rounded up slightly, so that the clock reads at least t at that time.
func (c *clock) timeOf(t time.Duration) time.Duration {
	now := t - c.base + c.stoppedTime
	for range 4 { // each iteration reduces the error by a factor of over 100
		now += t - c.readAtIfRunning(now)
	}
	return now + time.Microsecond
}

// readAtIfRunning is like readAt, but ignores that the clock is currently stopped.
func (c *clock) readAtIfRunning(now time.Duration) time.Duration {
	running := *c
	running.stopped = false
	return running.readAt(now)
}

// stop freezes the clock, as a suspend of the host does.
func (c *clock) stop(now time.Duration) { c.stopped, c.stoppedAt = true, now }

// start restarts a stopped clock and returns how long it was stopped.
func (c *clock) start(now time.Duration) time.Duration {
	missed := now - c.stoppedAt
	c.stopped = false
	c.stoppedTime += missed
	return missed
}
