package client

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// The meter notices each sleep at the next call, and reads one clock while there is none.
func TestSleepMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, reads := time.Now(), 0
		var slept time.Duration
		m := &sleepMeter{read: func(clock int32) time.Duration {
			reads++
			if clock == unix.CLOCK_BOOTTIME {
				return time.Since(start) + slept
			}
			return time.Since(start)
		}}
		for _, sleep := range []time.Duration{time.Hour, time.Millisecond, 0, time.Minute} {
			slept += sleep
			if got := m.slept(); got != slept {
				t.Errorf("after a sleep of %v: got %v, want %v", sleep, got, slept)
			}
			time.Sleep(time.Hour)
			reads = 0
			if got := m.slept(); got != slept || reads != 1 {
				t.Errorf("after an hour awake: got %v with %d reads, want %v with one", got, reads, slept)
			}
		}
	})
}
