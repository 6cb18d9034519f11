package client

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// clockTolerance is the allowed difference between two clocks that are read consecutively.
const clockTolerance = 100 * time.Microsecond

// platformSuspended returns a function that reports the total time the host has been suspended
// since boot.
func platformSuspended() func() time.Duration { return (&suspendMeter{read: readClock}).suspended }

// A suspendMeter measures suspended time by comparing CLOCK_BOOTTIME, which includes it, with
// CLOCK_MONOTONIC, which does not.
type suspendMeter struct {
	read func(clock int32) time.Duration
	last atomic.Pointer[suspendReading]
}

type suspendReading struct {
	boot      time.Duration
	readAt    time.Time // taken just after boot was read
	suspended time.Duration
}

// suspended returns the total suspended time. It runs for every lock and unlock, so it makes only
// one system call as long as CLOCK_BOOTTIME keeps pace with Go's monotonic clock.
func (m *suspendMeter) suspended() time.Duration {
	if last := m.last.Load(); last != nil {
		// Read Go's clock first. A delay between the two reads then triggers a new measurement and
		// cannot hide a suspend.
		awakeTime := time.Since(last.readAt)
		if (m.read(unix.CLOCK_BOOTTIME) - last.boot - awakeTime).Abs() <= clockTolerance {
			return last.suspended
		}
	}
	return m.measure()
}

// measure reads CLOCK_MONOTONIC before and after CLOCK_BOOTTIME to bound the error. It never
// overestimates the suspended time.
func (m *suspendMeter) measure() (suspended time.Duration) {
	for range 10 {
		before, boot, after := m.read(unix.CLOCK_MONOTONIC), m.read(unix.CLOCK_BOOTTIME), m.read(unix.CLOCK_MONOTONIC)
		suspended = max(boot-after, 0)
		if after-before <= clockTolerance {
			m.last.Store(&suspendReading{boot: boot, readAt: time.Now(), suspended: suspended})
			break
		}
	}
	return suspended
}

func readClock(id int32) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(id, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
