package overload_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/overload"
)

// TestTargetAfterSlowSync measures one slow commit under light load, and then repeats two others.
func TestTargetAfterSlowSync(t *testing.T) {
	const ms = time.Millisecond
	type commit struct {
		entries int
		latency time.Duration
	}
	for name, test := range map[string]struct {
		commits [2]commit
		want    time.Duration
	}{
		"fast again":                   {[2]commit{{1, 10 * ms}, {1, 10 * ms}}, 110 * ms},
		"slow disk under load":         {[2]commit{{100, 500 * ms}, {200, 1000 * ms}}, 1500 * ms},
		"uneven disk under load":       {[2]commit{{100, 10 * ms}, {100, 500 * ms}}, 1500 * ms},
		"queue":                        {[2]commit{{20, 20 * ms}, {500, 500 * ms}}, 120 * ms},
		"small commit after large one": {[2]commit{{40, 40 * ms}, {5, 200 * ms}}, 140 * ms},
	} {
		var meter overload.Meter
		now := time.Unix(1, 0)
		measure := func(c commit) time.Duration {
			mark, start := meter.Mark(), now
			for range c.entries {
				meter.RecordApplied()
			}
			now = now.Add(c.latency)
			return meter.Measure(mark, start, now).Target
		}
		target := measure(commit{1, 500 * ms})
		for i := range 1000 {
			target = measure(test.commits[i%2])
		}
		if target != test.want {
			t.Errorf("%s: got the target %v, want %v", name, target, test.want)
		}
	}
}

// The commands of one batch have waited for different times, so their latencies fall gradually.
func TestFastBatchDoesNotEraseASlowSync(t *testing.T) {
	var meter overload.Meter
	end := time.Unix(1, 0)
	for latency := 400 * time.Millisecond; latency > 0; latency -= 10 * time.Millisecond {
		if got := meter.Measure(meter.Mark(), end.Add(-latency), end).Target; got != 1200*time.Millisecond {
			t.Fatalf("after a latency of %v: got the target %v, want 1.2s", latency, got)
		}
	}
}
