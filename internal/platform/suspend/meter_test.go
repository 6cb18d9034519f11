//go:build linux || darwin

package suspend

import (
	"testing"
	"time"
)

// A fakeHost has the clocks that a meter reads.
type fakeHost struct {
	awake, suspended time.Duration
	wallSteps        time.Duration // sum of the adjustments of the wall clock
	systemCalls      int
}

func (h *fakeHost) newMeter() *meter {
	return &meter{
		read: func(clock int32) time.Duration {
			h.systemCalls++
			if clock == bootClock {
				return h.awake + h.suspended
			}
			return h.awake
		},
		readGoClocks: func() (wall, awake time.Duration) { return h.awake + h.suspended + h.wallSteps, h.awake },
	}
}

// TestMeter checks that the meter detects each suspend on the next call, even if the wall
// clock was also set, and makes no system call for a check shortly afterward.
func TestMeter(t *testing.T) {
	var h fakeHost
	m := h.newMeter()
	for _, test := range []struct{ suspend, wallStep time.Duration }{
		{time.Hour, 0},
		{time.Millisecond, 0},
		{0, 0},
		{time.Minute, 0},
		{0, time.Hour},
		{0, -time.Hour},
		{time.Minute, -time.Hour},
		{time.Minute, time.Millisecond - time.Minute},
	} {
		h.suspended += test.suspend
		h.wallSteps += test.wallStep
		if got := m.suspended(); got != h.suspended {
			t.Errorf("after %+v: got %v, want %v", test, got, h.suspended)
		}
		h.awake += time.Millisecond
		h.systemCalls = 0
		if got := m.suspended(); got != h.suspended || h.systemCalls != 0 {
			t.Errorf("1ms after %+v: got %v with %d system calls, want %v with none",
				test, got, h.systemCalls, h.suspended)
		}
	}
}

// TestMeterWithCanceledWallClockJump sets the wall clock back by exactly the duration of a
// suspend. The meter must still detect the suspend within half of a client's shortest safety
// margin.
func TestMeterWithCanceledWallClockJump(t *testing.T) {
	var h fakeHost
	m := h.newMeter()
	m.suspended()
	h.suspended, h.wallSteps = time.Hour, -time.Hour
	h.awake += 50 * time.Millisecond
	if got := m.suspended(); got != time.Hour {
		t.Errorf("got %v, want %v", got, time.Hour)
	}
}

func TestMeterIgnoresMeasurementErrors(t *testing.T) {
	h := fakeHost{suspended: time.Hour}
	m := h.newMeter()
	for _, offset := range []time.Duration{0, -clockTolerance, clockTolerance} {
		h.awake, h.suspended = h.awake+time.Second, time.Hour+offset
		if got := m.suspended(); got != time.Hour {
			t.Errorf("with an error of %v: got %v, want %v", offset, got, time.Hour)
		}
	}
}
