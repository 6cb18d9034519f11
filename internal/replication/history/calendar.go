package history

import "time"

// calendar knows which time of day it was at a cluster time.
//
// Cluster time stands still while the cluster has no leader, so it falls behind more and more. An entry that is applied late, by a node that
// catches up, makes it seem further behind than it was. So it was behind by the least that is seen from then on.
type calendar struct{ eras []era }

// era is a time in which cluster time did not stand still.
type era struct{ end, behind time.Duration }

const (
	standstill = time.Second // that makes a new era
	erasMost   = 64
)

// note takes what the time of day is at a cluster time that is not before the last one.
func (c *calendar) note(cluster time.Duration, now time.Time) {
	behind := time.Duration(now.UnixNano()) - cluster
	n := len(c.eras)
	for n > 0 && c.eras[n-1].behind >= behind {
		n--
	}
	if c.eras = c.eras[:n]; n > 0 && behind < c.eras[n-1].behind+standstill {
		c.eras[n-1].end = cluster
		return
	}
	if n == erasMost {
		c.eras = append(c.eras[:0], c.eras[1:]...)
	}
	c.eras = append(c.eras, era{end: cluster, behind: behind})
}

// timeOf returns the time of day at a cluster time.
func (c *calendar) timeOf(cluster time.Duration) time.Time {
	var behind time.Duration
	for _, e := range c.eras {
		if behind = e.behind; cluster <= e.end {
			break
		}
	}
	return time.Unix(0, int64(cluster+behind))
}

// clusterTime returns about what cluster time it is now, if it has not stood still since the last note.
func (c *calendar) clusterTime(now time.Time) time.Duration {
	if len(c.eras) == 0 {
		return 0
	}
	last := c.eras[len(c.eras)-1]
	return max(last.end, time.Duration(now.UnixNano())-last.behind)
}
