//go:build unix

package schedulers_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/protocol/schedule"
)

// The replicas in testdata use the same schedule for the job "periodic".
const (
	periodicSchedule = "*/2 * * * * *"
	periodLength     = 2 * time.Second
)

// A call is a line of the file "calls". doc.go describes the fields.
type call struct {
	replica, outcome string
	// first and last number the periods of the call's start and end. The call belongs to the first,
	// unless its process paused before the wrapper read the clock.
	first, last int64
}

// calls returns the calls of the job "periodic" that have the outcome.
func (d *deployment) calls(outcome string) (calls []call) {
	d.t.Helper()
	for line := range strings.Lines(check.Read(d.t, filepath.Join(d.dir, "calls"))) {
		if !strings.HasSuffix(line, "\n") {
			break
		}
		var c call
		var start, end int64
		_, err := fmt.Sscan(line, &c.replica, &c.outcome, &start, &end)
		check.OK(d.t, err)
		if c.outcome == outcome {
			c.first, c.last = periodNumber(start), periodNumber(end)
			calls = append(calls, c)
		}
	}
	return calls
}

func periodNumber(unixMilli int64) int64 {
	period, _ := must(schedule.Parse(periodicSchedule)).RunPeriod(time.UnixMilli(unixMilli))
	return int64(period.Start) / periodLength.Milliseconds()
}

// checkFailedRunIsRetried waits for a period in which one replica fails and another one succeeds,
// and for a call that is skipped.
func (d *deployment) checkFailedRunIsRetried() {
	d.waitUntil("a retry on another replica", func() bool {
		failures := d.calls("failed")
		return slices.ContainsFunc(d.calls("succeeded"), func(retry call) bool {
			return slices.ContainsFunc(failures,
				func(c call) bool { return c.first == retry.first && c.replica != retry.replica })
		})
	})
	d.waitUntil("a skipped call of the periodic job", func() bool {
		d.checkPeriodsSucceedOnce()
		return len(d.calls("skipped")) > 0
	})
}

// checkPeriodsSucceedOnce checks that each success can have a period of its own. Giving the earliest
// free period to the call that ends first finds such an assignment if there is one.
func (d *deployment) checkPeriodsSucceedOnce() {
	successes := d.calls("succeeded")
	slices.SortFunc(successes, func(a, b call) int { return cmp.Compare(a.last, b.last) })
	taken := map[int64]bool{}
	for _, c := range successes {
		period := c.first
		for taken[period] {
			period++
		}
		if period > c.last {
			d.t.Fatalf("%+v succeeded in a period that has another success", c)
		}
		taken[period] = true
	}
}
