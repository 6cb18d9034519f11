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
		entries       int
		latency, sync time.Duration
	}
	for name, test := range map[string]struct {
		commits [2]commit
		want    time.Duration
	}{
		"fast again":                   {[2]commit{{1, 10 * ms, 0}, {1, 10 * ms, 0}}, 210 * ms},
		"other delay, light load":      {[2]commit{{1, 10 * ms, 0}, {1, 800 * ms, 0}}, 2400 * ms},
		"slow disk under load":         {[2]commit{{100, 500 * ms, 0}, {200, 1000 * ms, 0}}, 1500 * ms},
		"uneven disk under load":       {[2]commit{{100, 10 * ms, 10 * ms}, {100, 500 * ms, 500 * ms}}, 1500 * ms},
		"queue":                        {[2]commit{{20, 20 * ms, ms}, {500, 500 * ms, ms}}, 220 * ms},
		"small commit after large one": {[2]commit{{40, 40 * ms, 0}, {5, 200 * ms, 0}}, 240 * ms},
	} {
		var meter overload.Meter
		now := time.Unix(1, 0)
		measure := func(c commit) time.Duration {
			meter.SyncTime = func() time.Duration { return c.sync }
			mark, start := meter.Mark(), now
			for range c.entries {
				meter.RecordApplied()
			}
			now = now.Add(c.latency)
			return meter.Measure(mark, start, now).Target
		}
		target := measure(commit{1, 500 * ms, 0})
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

// The first write time is the leader's. A negative one is from a voter that has stopped reporting.
func TestBaseIsTheWriteTimeOfTheFastestMajority(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		writeTimes []time.Duration
		want       time.Duration
	}{
		{[]time.Duration{300 * ms}, 300 * ms},
		{[]time.Duration{5 * ms, 400 * ms, 300 * ms}, 300 * ms},
		{[]time.Duration{5 * ms, 400 * ms, 10 * ms}, 10 * ms},
		{[]time.Duration{900 * ms, 20 * ms, 10 * ms}, 20 * ms},
		{[]time.Duration{300 * ms, 400 * ms, 10 * ms}, 300 * ms},
		{[]time.Duration{5 * ms, -10 * ms, 400 * ms}, 400 * ms},
		{[]time.Duration{5 * ms, 10 * ms, 300 * ms, 400 * ms, 200 * ms}, 200 * ms},
	} {
		var meter overload.Meter
		meter.SetVoters(len(test.writeTimes))
		now := time.Unix(100, 0)
		meter.Measure(meter.Mark(), now.Add(-ms), now)
		meter.SyncTime = func() time.Duration { return test.writeTimes[0] }
		for node, writeTime := range test.writeTimes[1:] {
			at := now
			if writeTime < 0 {
				at = now.Add(-time.Minute)
			}
			meter.ReportWriteTime(uint64(node), writeTime.Abs(), at)
		}
		mark := meter.Mark()
		for range 1000 {
			meter.RecordApplied()
		}
		if got := meter.Measure(mark, now, now.Add(time.Second)).Base(); got != test.want {
			t.Errorf("write times %v: got the base %v, want %v", test.writeTimes, got, test.want)
		}
	}
}
