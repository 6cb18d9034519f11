//go:build linux || darwin

package suspend

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// clockTolerance is the allowed difference between two clocks that are read consecutively.
	clockTolerance = 100 * time.Microsecond

	// maxReadingAge is how long a meter reuses a measurement. It limits how long a suspend
	// that the wall clock does not reveal can go unnoticed after the host resumes.
	maxReadingAge = 50 * time.Millisecond
)

// NewMeter returns a function that reports the total time the host has been suspended since
// boot. The function is safe for concurrent use.
func NewMeter() func() time.Duration {
	start := time.Now()
	return (&meter{read: readClock, readGoClocks: func() (wall, awake time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano() - start.UnixNano()), now.Sub(start)
	}}).suspended
}

// A meter measures suspended time by comparing bootClock, which includes it, with
// awakeClock, which does not.
type meter struct {
	read         func(clock int32) time.Duration    // makes a system call
	readGoClocks func() (wall, awake time.Duration) // makes no system call
	last         atomic.Pointer[reading]
}

// A reading is a measurement, along with the values of Go's clocks just before it.
type reading struct {
	wall, awake time.Duration
	suspended   time.Duration
}

// suspended returns the total suspended time. It runs for every check of a lock, so it avoids
// system calls, which wake the runtime's monitor thread.
//
// A suspend advances the wall clock but not the monotonic clock. The last measurement is therefore
// current as long as the two have kept pace. The wall clock only triggers measurements and never
// contributes to their result. To hide a suspend, it would have to be set back by the duration of
// that suspend to within clockTolerance. The result would then omit the whole suspend, so an
// expired lock could appear valid for up to maxReadingAge.
func (m *meter) suspended() time.Duration {
	last := m.last.Load()
	wall, awake := m.readGoClocks()
	if last != nil {
		age := awake - last.awake
		if age < maxReadingAge && (wall-last.wall-age).Abs() <= clockTolerance {
			return last.suspended
		}
	}
	suspended, accurate := m.measure()
	if last != nil && suspended-last.suspended <= clockTolerance {
		suspended = last.suspended // the error of a measurement must not move a clock
	}
	if accurate {
		m.last.Store(&reading{wall: wall, awake: awake, suspended: suspended})
	}
	return suspended
}

// measure reads awakeClock before and after bootClock to bound the error, and reports whether the
// error is within clockTolerance. It never overestimates the suspended time.
func (m *meter) measure() (suspended time.Duration, accurate bool) {
	for range 10 {
		before := m.read(awakeClock)
		boot := m.read(bootClock)
		after := m.read(awakeClock)
		suspended = max(boot-after, 0)
		if after-before <= clockTolerance {
			return suspended, true
		}
	}
	return suspended, false
}

func readClock(id int32) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(id, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
