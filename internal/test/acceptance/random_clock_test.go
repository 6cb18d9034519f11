package acceptance

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go"
)

const (
	// maxRecordingError is the maximum delay that the history store allows in a recorded time.
	maxRecordingError = 5 * time.Second
	// roundingSlack allows for times that were rounded to milliseconds.
	roundingSlack = 2 * time.Millisecond
)

// moment is the time of an event in the log.
type moment struct {
	index     uint64
	clock     time.Duration // Cluster time.
	appliedAt time.Time     // Time at which the first node applied the entry.
}

// logClock relates cluster time to fake time. Cluster time stops while there is no leader, and a
// node observes an entry only when it applies the entry. An event therefore has a range of correct
// times. The range is very short while all nodes are up to date.
type logClock struct {
	terms []termClock
	// reachedAt contains, for each node and log index, the time at which the node first applied or
	// skipped the entry.
	reachedAt [nodeCount][]time.Time
}

type termClock struct {
	term                  uint64
	lastIndex             uint64
	firstClock, lastClock time.Duration
	origin                time.Time // Earliest estimate of the time at which the cluster time was zero.
}

// recordApplied records that a node has applied an entry.
func (c *logClock) recordApplied(node int, index uint64) {
	for uint64(len(c.reachedAt[node])) <= index {
		c.reachedAt[node] = append(c.reachedAt[node], time.Now())
	}
}

// recordClock records the cluster time of a new entry.
func (c *logClock) recordClock(index, term uint64, clock time.Duration) {
	origin := time.Now().Add(-clock)
	if len(c.terms) == 0 || c.terms[len(c.terms)-1].term != term {
		c.terms = append(c.terms, termClock{term: term, firstClock: clock, origin: origin})
	}
	last := &c.terms[len(c.terms)-1]
	last.lastIndex, last.lastClock, last.origin = index, clock, earlier(last.origin, origin)
}

// bounds returns the range of times that a query may report for m. Reported times are relative to
// the request, so they can be early by up to the duration of the query.
func (c *logClock) bounds(m moment, queryDuration time.Duration) client.Period {
	term := c.terms[slices.IndexFunc(c.terms, func(t termClock) bool { return t.lastClock >= m.clock })]
	latest := m.appliedAt
	for _, reachedAt := range c.reachedAt {
		at := time.Now()
		if m.index < uint64(len(reachedAt)) {
			at = reachedAt[m.index]
		}
		if at.After(latest) {
			latest = at
		}
	}
	if m.index > term.lastIndex {
		// On fake time, a new leader can stamp an entry with the last cluster time of the previous
		// term. A node converts that time with the lag that it measured in the previous term, and
		// it may have measured the lag on an earlier entry that it applied late.
		latest = latest.Add(m.clock - term.firstClock)
	}
	return client.Period{
		From: term.origin.Add(m.clock - queryDuration - roundingSlack),
		To:   earlier(latest, m.appliedAt.Add(maxRecordingError)).Add(roundingSlack),
	}
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// covers reports whether one of the periods contains all of p.
func covers(periods []client.Period, p client.Period) bool {
	return slices.ContainsFunc(periods, func(c client.Period) bool {
		return !p.From.Before(c.From) && !p.To.After(c.To)
	})
}

// formatPeriods formats periods in the time scale of the trace.
func (r *recorder) formatPeriods(periods ...client.Period) (text string) {
	for _, p := range periods {
		text += fmt.Sprintf("[%.3fs, %.3fs]", p.From.Sub(r.start).Seconds(), p.To.Sub(r.start).Seconds())
	}
	return text
}
