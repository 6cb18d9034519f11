package link

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// maxClockSampleAge is the age of the latest sample above which a query requests a new one.
const maxClockSampleAge = time.Second

// leaderClock estimates the cluster time from the latest message of a leader. The clock of the lock
// table advances only with log entries, so in an idle cluster it can be hours behind. The estimate
// is used only to report ages and remaining times.
type leaderClock struct {
	mu        sync.Mutex // guards the fields below
	sample    time.Duration
	sampledAt time.Time // zero if there is no sample
}

// record stores a cluster time that a leader has just reported. It ignores zero.
func (c *leaderClock) record(clock time.Duration) {
	if clock == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sample, c.sampledAt = clock, time.Now()
}

// reset discards the sample. A new leader resumes the cluster time from the last log entry, which
// can be far behind the previous leader's time.
func (c *leaderClock) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sampledAt = time.Time{}
}

// estimate returns the current cluster time, or 0 if there is no sample. It also reports whether
// the sample is recent.
func (c *leaderClock) estimate() (clock time.Duration, recent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sampledAt.IsZero() {
		return 0, false
	}
	age := time.Since(c.sampledAt)
	return c.sample + age, age <= maxClockSampleAge
}

// RefreshClock requests a new sample of the cluster time unless the latest one is recent. It blocks
// for the response only if wait is true.
func (r *Router) RefreshClock(ctx context.Context, wait bool) {
	if _, recent := r.clock.estimate(); recent {
		return
	}
	switch _, l := r.route(); {
	case l == nil:
	case !wait:
		l.liveness.probe()
	default:
		l.liveness.fetch(ctx, nil)
	}
}

// EstimateClock is like [local.Replica.ClockInView], but also accounts for the time since the last
// entry on a node that is not the leader.
func (r *Router) EstimateClock(t *locktable.Table) time.Duration {
	if clock, isLeader := r.opts.Replica.Leader.Clock(); isLeader {
		return clock
	}
	clock, _ := r.clock.estimate()
	return max(clock, t.Clock())
}
