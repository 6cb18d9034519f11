//go:build linux || darwin

package client

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestSuspendMeter checks that the meter detects each suspend on the next call, and reads only one
// clock otherwise.
func TestSuspendMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, reads := time.Now(), 0
		var total time.Duration
		m := &suspendMeter{read: func(clock int32) time.Duration {
			reads++
			if clock == bootClock {
				return time.Since(start) + total
			}
			return time.Since(start)
		}}
		for _, d := range []time.Duration{time.Hour, time.Millisecond, 0, time.Minute} {
			total += d
			if got := m.suspended(); got != total {
				t.Errorf("after a suspend of %v: got %v, want %v", d, got, total)
			}
			time.Sleep(time.Hour)
			reads = 0
			if got := m.suspended(); got != total || reads != 1 {
				t.Errorf("after an hour awake: got %v with %d reads, want %v with one", got, reads, total)
			}
		}
	})
}
