package history

import "time"

// wallClock maps cluster time to wall-clock time.
//
// Cluster time pauses while the cluster has no leader, so its lag behind wall-clock time only
// grows. A node that is catching up applies entries late, which overstates the lag. The best
// estimate of the lag at a given cluster time is therefore the smallest lag that was observed at
// that time or later.
type wallClock struct{ periods []period }

// A period is a range of cluster time without a pause. It lasts until the cluster time end, and lag
// is the wall-clock time minus the cluster time during the period.
type period struct{ end, lag time.Duration }

const (
	minPause   = time.Second // increase in lag that starts a new period
	maxPeriods = 64
)

// observe records the wall-clock time at a cluster time. The cluster time must not decrease between
// calls.
func (c *wallClock) observe(cluster time.Duration, now time.Time) {
	lag := time.Duration(now.UnixNano()) - cluster
	n := len(c.periods)
	for n > 0 && c.periods[n-1].lag >= lag {
		n--
	}
	c.periods = c.periods[:n]
	if n > 0 && lag < c.periods[n-1].lag+minPause {
		c.periods[n-1].end = cluster
		return
	}
	if n == maxPeriods {
		c.periods = append(c.periods[:0], c.periods[1:]...)
	}
	c.periods = append(c.periods, period{end: cluster, lag: lag})
}

// timeOf returns the wall-clock time that corresponds to a cluster time.
func (c *wallClock) timeOf(cluster time.Duration) time.Time {
	var lag time.Duration
	for _, e := range c.periods {
		lag = e.lag
		if cluster <= e.end {
			break
		}
	}
	return time.Unix(0, int64(cluster+lag))
}

// clusterTime estimates the cluster time at now, assuming that it has not paused since the last
// observation.
func (c *wallClock) clusterTime(now time.Time) time.Duration {
	if len(c.periods) == 0 {
		return 0
	}
	last := c.periods[len(c.periods)-1]
	return max(last.end, time.Duration(now.UnixNano())-last.lag)
}
