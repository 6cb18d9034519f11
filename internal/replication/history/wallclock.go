package history

import "time"

// wallClock maps cluster time to wall-clock time.
//
// Cluster time pauses while the cluster has no leader, so its lag behind wall-clock time only
// grows. A node that is catching up applies entries late, which overstates the lag. The best
// estimate for a given cluster time is therefore the smallest lag observed from then on.
type wallClock struct{ eras []era }

// An era is a period in which cluster time did not pause.
type era struct{ end, lag time.Duration }

const (
	minPause = time.Second // increase in lag that starts a new era
	maxEras  = 64
)

// observe records the wall-clock time at a cluster time. The cluster time must not decrease between
// calls.
func (c *wallClock) observe(cluster time.Duration, now time.Time) {
	lag := time.Duration(now.UnixNano()) - cluster
	n := len(c.eras)
	for n > 0 && c.eras[n-1].lag >= lag {
		n--
	}
	if c.eras = c.eras[:n]; n > 0 && lag < c.eras[n-1].lag+minPause {
		c.eras[n-1].end = cluster
		return
	}
	if n == maxEras {
		c.eras = append(c.eras[:0], c.eras[1:]...)
	}
	c.eras = append(c.eras, era{end: cluster, lag: lag})
}

// timeOf returns the wall-clock time that corresponds to a cluster time.
func (c *wallClock) timeOf(cluster time.Duration) time.Time {
	var lag time.Duration
	for _, e := range c.eras {
		if lag = e.lag; cluster <= e.end {
			break
		}
	}
	return time.Unix(0, int64(cluster+lag))
}

// clusterTime estimates the cluster time at now, assuming that it has not paused since the last
// observation.
func (c *wallClock) clusterTime(now time.Time) time.Duration {
	if len(c.eras) == 0 {
		return 0
	}
	last := c.eras[len(c.eras)-1]
	return max(last.end, time.Duration(now.UnixNano())-last.lag)
}
