package client

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// clockTolerance is by how much two clocks may differ because they are not read at once.
const clockTolerance = 100 * time.Microsecond

// platformSuspended returns a function that tells how long the host has slept since boot.
func platformSuspended() func() time.Duration { return (&sleepMeter{read: readClock}).slept }

// sleepMeter compares CLOCK_BOOTTIME, which counts a sleep of the host, with CLOCK_MONOTONIC, which does not.
type sleepMeter struct {
	read func(clock int32) time.Duration
	last atomic.Pointer[sleepReading]
}

type sleepReading struct {
	boot  time.Duration
	at    time.Time // read after boot
	slept time.Duration
}

// slept runs for every lock and unlock. It makes one system call as long as CLOCK_BOOTTIME keeps pace with Go's clock.
func (m *sleepMeter) slept() time.Duration {
	if last := m.last.Load(); last != nil {
		awake := time.Since(last.at) // first: a pause here then looks like a sleep, and never hides one
		if (m.read(unix.CLOCK_BOOTTIME) - last.boot - awake).Abs() <= clockTolerance {
			return last.slept
		}
	}
	return m.measure()
}

// measure reads CLOCK_MONOTONIC before and after, which bounds the error. It never overestimates the sleep.
func (m *sleepMeter) measure() (slept time.Duration) {
	for range 10 {
		before, boot, after := m.read(unix.CLOCK_MONOTONIC), m.read(unix.CLOCK_BOOTTIME), m.read(unix.CLOCK_MONOTONIC)
		slept = max(boot-after, 0)
		if after-before <= clockTolerance {
			m.last.Store(&sleepReading{boot: boot, at: time.Now(), slept: slept})
			break
		}
	}
	return slept
}

func readClock(id int32) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(id, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
