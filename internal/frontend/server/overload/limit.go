package overload

import (
	"cmp"
	"time"
)

const (
	minLimit     = 2
	initialLimit = 1024
)

// A limit bounds the acquisitions in progress. Like a TCP congestion window, it shrinks once per
// round trip while commits are slow, and grows with each fast commit.
type limit struct {
	value        float64
	overdueAfter time.Duration // 0 until the first measurement
	reducedAt    time.Duration
	before       setback // zero unless the latest commit was slow
	// starts holds one start time per acquisition in progress. They complete almost in order, so
	// any completion removes the first.
	starts []time.Duration
}

// A setback records the first of a series of slow commits. If the target then doubles, the cause
// was a slower disk or network or a probe, and the limit is computed again for the new target.
type setback struct {
	value, used float64 // the limit, and the part of it that was in use
	latency     time.Duration
	target      time.Duration // lowest target of the series
}

// limitFor returns the limit that the commit justifies under the given target.
func (s setback) limitFor(target time.Duration) float64 {
	if s.latency <= target {
		return s.value
	}
	return max(0.75*s.used*float64(target)/float64(s.latency), minLimit)
}

// tryStart counts a new acquisition if the limit allows it, and reports whether it did. At the
// start of a spike, no slow commit has completed yet, so an overdue one closes the gate too.
func (l *limit) tryStart(now time.Duration) bool {
	isOverdue := len(l.starts) >= lightLoad && l.overdueAfter > 0 && now-l.starts[0] > l.overdueAfter
	if isOverdue || len(l.starts) >= int(l.value) {
		return false
	}
	l.starts = append(l.starts, now)
	return true
}

// settled returns the limit without the reductions that may yet be undone.
func (l *limit) settled() int { return int(max(l.value, l.before.used)) }

// end reverses tryStart.
func (l *limit) end() {
	if len(l.starts) == 1 {
		l.starts = l.starts[:0] // reuse the capacity
	} else {
		l.starts = l.starts[1:]
	}
}

// observe adapts the limit to an acquisition that has just been committed. The time that it spent
// in this node before it was sent counts as latency, but the way to the leader and back does not.
func (l *limit) observe(start, sent, now time.Duration, load Load) {
	latency, inProgress := sent-start+load.Latency, float64(len(l.starts))
	l.overdueAfter = load.Target + (now - start - latency)
	if latency > load.Target {
		used := max(min(l.value, inProgress), float64(load.Share))
		slow := setback{value: l.value, used: used, latency: latency, target: load.Target}
		l.before = cmp.Or(l.before, slow)
		l.before.target = min(l.before.target, load.Target)
		if start >= l.reducedAt {
			l.value, l.reducedAt = slow.limitFor(load.Target), now
		}
		return
	}
	if load.Target >= 2*l.before.target {
		l.value = max(l.value, l.before.limitFor(load.Target))
	}
	l.before = setback{}
	switch {
	case load.Share == 0 && l.value < initialLimit:
		l.value++
	case l.value >= 2*inProgress: // an unused limit would admit a spike
	case latency < load.Target/4:
		l.value++
	default:
		l.value += 0.25
	}
}
