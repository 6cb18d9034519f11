package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestForecastSeparatesWorkFromMinimumHold uses enough runs for each source of the typical hold:
// the durable history, and then the memory.
func TestForecastSeparatesWorkFromMinimumHold(t *testing.T) {
	const work, minHold = 3 * time.Second, 10 * time.Second
	for _, runs := range []uint64{5, 20} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newClusterWithHistory(t)
			ref := cluster.connect(0).openSessionWith(1, 10*time.Minute, 0)
			var c *testClient
			start := func(seq uint64) uint64 {
				c = cluster.connect(0)
				acquire := c.newAcquire(ref, seq, 0, "job")
				acquire.Request.Acked, acquire.MinHold = seq-1, minHold
				return c.call(acquire, wire.Granted).Token
			}
			for i := range runs {
				token := start(2*i + 1)
				time.Sleep(work)
				c.call(c.newRelease(ref, 2*i+2, "job", token), wire.OK)
				time.Sleep(minHold)
			}
			start(2*runs + 1)
			for _, wantWait := range []time.Duration{minHold, 0} { // no estimate once the work is overdue
				c.send(&wire.Get{ID: c.nextID(), Name: "job", Mode: locktable.Exclusive})
				f := expect[*wire.LockReply](c).Forecast
				if f.TypicalHold.Round(time.Second) != work || f.Wait.Round(time.Second) != wantWait {
					t.Errorf("%d runs: got %+v, want a typical hold of %v and a wait of %v", runs, f, work, wantWait)
				}
				time.Sleep(2 * work)
			}
		})
	}
}

func TestForecastIgnoresUnstartedRuns(t *testing.T) {
	const work, runs = 3 * time.Second, 3
	synctest.Test(t, func(t *testing.T) {
		cluster := newClusterWithHistory(t)
		c := cluster.connect(0)
		ref := c.openSessionWith(1, 10*time.Minute, 0)
		for seq := uint64(0); seq < 4*runs; seq += 4 {
			for i := range uint64(2) {
				unstarted := c.newAcquire(ref, seq+i+1, 0, "job")
				unstarted.Options = []wire.Option{
					{Tag: locktypes.TagOutcome, Number: uint64(locktypes.Failed)},
					{Tag: locktypes.TagNotStarted, Number: 1},
					{Tag: locktypes.TagExpectEvery, Number: 60_000},
				}
				c.call(unstarted, wire.Skipped)
			}
			token := c.call(c.newAcquire(ref, seq+3, 0, "job"), wire.Granted).Token
			time.Sleep(work)
			c.call(c.newRelease(ref, seq+4, "job", token), wire.OK)
		}
		c.call(c.newAcquire(ref, 4*runs+1, 0, "job"), wire.Granted)
		c.send(&wire.Get{ID: c.nextID(), Name: "job", Mode: locktable.Exclusive})
		f := expect[*wire.LockReply](c).Forecast
		if f.TypicalHold.Round(time.Second) != work || f.TypicalHoldSamples != runs || f.Samples > runs {
			t.Errorf("got %+v, want a typical hold of %v from %d samples", f, work, runs)
		}
	})
}
