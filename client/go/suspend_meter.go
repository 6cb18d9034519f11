//go:build linux || darwin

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

// A suspendMeter measures suspended time by comparing bootClock, which includes it, with
// awakeClock, which does not.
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
// one system call as long as bootClock keeps pace with Go's monotonic clock.
func (m *suspendMeter) suspended() time.Duration {
	if last := m.last.Load(); last != nil {
		// Read Go's clock first. A delay between the two reads then triggers a new measurement and
		// cannot hide a suspend.
		awakeTime := time.Since(last.readAt)
		if (m.read(bootClock) - last.boot - awakeTime).Abs() <= clockTolerance {
			return last.suspended
		}
	}
	return m.measure()
}

// measure reads awakeClock before and after bootClock to bound the error. It never
// overestimates the suspended time.
func (m *suspendMeter) measure() (suspended time.Duration) {
	for range 10 {
		before, boot, after := m.read(awakeClock), m.read(bootClock), m.read(awakeClock)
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
