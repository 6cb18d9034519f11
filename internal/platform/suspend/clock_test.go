package suspend_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/platform/suspend"
)

func TestClockAddsSuspendedTime(t *testing.T) {
	for _, test := range []struct {
		name          string
		newClock      func(func() time.Duration) suspend.Clock
		before, after time.Duration // results of the source at and after the creation
		want          time.Duration
	}{
		{"earlier suspend counts", suspend.NewClock, time.Hour, time.Hour, time.Hour},
		{"later suspend counts", suspend.NewClock, time.Hour, 3 * time.Hour, 3 * time.Hour},
		{"negative total is unchanged", suspend.NewClock, 0, -time.Hour, -time.Hour},
		{"relative omits earlier suspend", suspend.NewRelativeClock, time.Hour, time.Hour, 0},
		{"relative counts later suspend", suspend.NewRelativeClock, time.Hour, 3 * time.Hour, 2 * time.Hour},
		{"relative accepts negative totals", suspend.NewRelativeClock, -3 * time.Hour, -time.Hour, 2 * time.Hour},
		{"relative is never negative", suspend.NewRelativeClock, time.Hour, time.Minute, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, total := time.Now(), test.before
				c := test.newClock(func() time.Duration { return total })
				time.Sleep(time.Second)
				total = test.after
				if got := c.Start(); !got.Equal(start) {
					t.Errorf("Start() = %v, want %v", got, start)
				}
				if got := c.Monotonic(); got != time.Second {
					t.Errorf("Monotonic() = %v, want 1s", got)
				}
				if got := c.Suspended(); got != test.want {
					t.Errorf("Suspended() = %v, want %v", got, test.want)
				}
				if got, want := c.Now(), time.Second+test.want; got != want {
					t.Errorf("Now() = %v, want %v", got, want)
				}
				if got := time.Until(c.ToTime(c.Now() + time.Minute)); got != time.Minute {
					t.Errorf("ToTime(Now() + 1m) is %v away, want 1m", got)
				}
			})
		})
	}
}

// TestClockReadsSourceOnceAndLast uses a source that takes a second. That second must not appear in
// the reading that called the source.
func TestClockReadsSourceOnceAndLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		c := suspend.NewClock(func() time.Duration {
			reads++
			time.Sleep(time.Second)
			return time.Hour
		})
		if got := c.Monotonic(); got != 0 || reads != 0 {
			t.Errorf("Monotonic() = %v after %d reads of the source, want 0s after none", got, reads)
		}
		if got := c.Now(); got != time.Hour || reads != 1 {
			t.Errorf("Now() = %v after %d reads of the source, want 1h after 1", got, reads)
		}
	})
}

func TestDefaultClockDoesNotAllocate(t *testing.T) {
	c := suspend.NewRelativeClock(nil)
	// The meter allocates when it renews its measurement, but AllocsPerRun rounds the average down.
	if got := testing.AllocsPerRun(1000, func() { c.ToTime(c.Now()) }); got != 0 {
		t.Errorf("got %v allocations per reading, want 0", got)
	}
}
