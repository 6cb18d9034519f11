package overload

import "time"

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

// A setback records the limit before a series of slow commits. If the target then rises enough, the
// cause was a slower disk or network, and the limit is restored.
type setback struct {
	value       float64
	explainedBy time.Duration // the lowest such target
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
		if l.before.value == 0 {
			l.before = setback{value: l.value, explainedBy: max(latency, 2*load.Target)}
		}
		if start >= l.reducedAt {
			used := max(min(l.value, inProgress), float64(load.Share))
			l.value, l.reducedAt = max(0.75*used*float64(load.Target)/float64(latency), minLimit), now
		}
		return
	}
	if load.Target >= l.before.explainedBy {
		l.value = max(l.value, l.before.value)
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
