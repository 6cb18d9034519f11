package script

import "time"

// SetClock replaces the clock that measures compute time.
func (e *Engine) SetClock(clock func() time.Duration) { e.clock = clock }

// HeavySlots returns the number of heavy scripts that can run concurrently.
func (e *Engine) HeavySlots() int { return cap(e.throttle.slots) }
