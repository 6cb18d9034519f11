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
		before, after time.Duration // results of the source at and after the creation
		want          time.Duration
	}{
		{"omits earlier suspend", time.Hour, time.Hour, 0},
		{"counts later suspend", time.Hour, 3 * time.Hour, 2 * time.Hour},
		{"accepts negative totals", -3 * time.Hour, -time.Hour, 2 * time.Hour},
		{"is never negative", time.Hour, time.Minute, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, total := time.Now(), test.before
				c := suspend.NewClock(func() time.Duration { return total })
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

func TestClockReadsSourceLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay time.Duration
		c := suspend.NewClock(func() time.Duration {
			time.Sleep(delay)
			return 0
		})
		delay = time.Second
		if got := c.Now(); got != 0 {
			t.Errorf("Now() = %v, want 0s: the monotonic clock must be read before the source", got)
		}
	})
}

func TestDefaultClockDoesNotAllocate(t *testing.T) {
	c := suspend.NewClock(nil)
	// The meter allocates when it renews its measurement, but AllocsPerRun rounds the average down.
	if got := testing.AllocsPerRun(1000, func() { c.ToTime(c.Now()) }); got != 0 {
		t.Errorf("got %v allocations per reading, want 0", got)
	}
}
