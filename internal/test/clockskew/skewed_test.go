//go:build clockskew

package clockskew_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/test/clockskew"
	"github.com/lockd/lockd/internal/test/tier"
)

// systemTime returns CLOCK_MONOTONIC, which Set does not affect.
func systemTime(t *testing.T) time.Duration {
	t.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		t.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

// resetOnCleanup removes the wall clock offset and the drift when the test ends.
func resetOnCleanup(t *testing.T) {
	t.Helper()
	t.Cleanup(func() { clockskew.Set(clockskew.Clock{}) })
}

func TestWallJumps(t *testing.T) {
	tier.Full(t)
	resetOnCleanup(t)
	for _, jump := range []time.Duration{72 * time.Hour, -72 * time.Hour, -1} {
		systemStart, before := systemTime(t), time.Now()
		clockskew.Set(clockskew.Clock{Wall: jump})
		after := time.Now()
		systemElapsed := systemTime(t) - systemStart
		wall, mono := after.Round(0).Sub(before.Round(0)), after.Sub(before)
		if wall < jump || wall > jump+systemElapsed {
			t.Errorf("wall clock advanced by %v, want %v plus at most %v", wall, jump, systemElapsed)
		}
		if mono < 0 || mono > systemElapsed {
			t.Errorf("monotonic clock advanced by %v, want at most %v", mono, systemElapsed)
		}
		clockskew.Set(clockskew.Clock{})
	}
}

func TestMonotonicJumpFiresTimers(t *testing.T) {
	tier.Full(t)
	resetOnCleanup(t)
	systemStart, before := systemTime(t), time.Now()
	timer := time.NewTimer(time.Hour)
	clockskew.Set(clockskew.Clock{Jump: time.Hour})
	<-timer.C
	elapsed := time.Since(before)
	systemElapsed := systemTime(t) - systemStart
	if elapsed < time.Hour || elapsed > time.Hour+systemElapsed {
		t.Errorf("monotonic clock advanced by %v, want 1h plus at most %v", elapsed, systemElapsed)
	}
	if systemElapsed > time.Minute {
		t.Errorf("timer fired after %v of system time, want at most 1m", systemElapsed)
	}
	// A monotonic jump does not affect the wall clock.
	if wall := time.Now().Round(0).Sub(before.Round(0)); wall > time.Minute {
		t.Errorf("wall clock advanced by %v, want at most 1m", wall)
	}
}

func TestDrift(t *testing.T) {
	tier.Full(t)
	resetOnCleanup(t)
	for _, percent := range []int64{5, -5} {
		t.Run(fmt.Sprint(percent), func(t *testing.T) {
			clockskew.Set(clockskew.Clock{Drift: percent * 10_000})
			systemSleep(t, 50*time.Millisecond) // let the drift take effect
			systemStart, skewed := systemTime(t), time.Now()
			systemSleep(t, 400*time.Millisecond)
			now := time.Now()
			elapsed := systemTime(t) - systemStart
			clocks := map[string]time.Duration{"monotonic": now.Sub(skewed), "wall": now.Round(0).Sub(skewed.Round(0))}
			for name, advanced := range clocks {
				// Allow an error of half the drift, for a preemption between the two readings.
				drift := float64(advanced-elapsed) / float64(elapsed)
				if drift*float64(percent) < 0 ||
					drift/float64(percent)*100 < 0.5 || drift/float64(percent)*100 > 1.5 {
					t.Errorf("%s clock advanced by %v in %v: got drift %.4f, want %d%%",
						name, advanced, elapsed, drift, percent)
				}
			}
		})
	}
}

// systemSleep sleeps for d as measured by the unskewed system clock.
func systemSleep(t *testing.T, d time.Duration) {
	t.Helper()
	for end := systemTime(t) + d; systemTime(t) < end; {
		if err := unix.Nanosleep(&unix.Timespec{Nsec: int64(time.Millisecond)}, nil); err != nil && err != unix.EINTR {
			t.Fatal(err)
		}
	}
}

// TestClockIsMonotonic changes the drift while another goroutine reads the clock. The drift is
// large, so that a rounding error exceeds the time between two readings even on a slow machine.
func TestClockIsMonotonic(t *testing.T) {
	tier.Full(t)
	resetOnCleanup(t)
	stop := make(chan struct{})
	result := make(chan time.Duration)
	go func() {
		minStep, last := time.Duration(0), time.Now()
		for {
			select {
			case <-stop:
				result <- minStep
				return
			default:
				now := time.Now()
				minStep = min(minStep, now.Sub(last))
				last = now
			}
		}
	}()
	for i := range 100 {
		clockskew.Set(clockskew.Clock{Drift: int64(i%2)*1_800_000 - 900_000})
		systemSleep(t, time.Millisecond)
	}
	close(stop)
	if minStep := <-result; minStep < 0 {
		t.Errorf("monotonic clock stepped back by %v", -minStep)
	}
}

func TestServe(t *testing.T) {
	tier.Full(t)
	resetOnCleanup(t)
	before := time.Now()
	var acks bytes.Buffer
	input := strings.Repeat(`{"Jump":3600000000000}`+"\n", 2)
	if err := clockskew.Serve(strings.NewReader(input), &acks, clockskew.Set); err != nil {
		t.Fatal(err)
	}
	if elapsed := time.Since(before); elapsed < 2*time.Hour {
		t.Errorf("clock advanced by %v after two 1h jumps, want at least 2h", elapsed)
	}
	if acks.String() != "\n\n" {
		t.Errorf("got acknowledgments %q, want two empty lines", acks.String())
	}
	if err := clockskew.Serve(strings.NewReader("later\n"), &acks, clockskew.Set); err == nil {
		t.Error("Serve accepted invalid JSON")
	}
}
