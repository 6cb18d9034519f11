package overload

import "time"

const (
	minLimit     = 4
	initialLimit = 1024

	// minDelay and maxDelay bound the latency that acquisitions may add to a commit. Between them,
	// that delay is twice the base latency, because a commit also waits for the previous sync.
	minDelay = 100 * time.Millisecond
	maxDelay = 2 * time.Second

	// lightLoad is the number of acquisitions that are too few to make a cluster slow.
	lightLoad = 32
)

// A limit bounds the acquisitions in progress. Like a TCP congestion window, it is halved once per
// round trip while commits are slow, and grows with each fast commit.
//
// A slow disk or network is not an overload, so "slow" is relative to the base latency. Any commit
// can lower that estimate, but only a commit under light load can raise it. That load includes all
// nodes. Otherwise each node would mistake the queue of the others for a slower disk, and their
// limits would escalate.
type limit struct {
	value     float64
	base      time.Duration // latency of a commit without a queue; 0 until the first commit
	reducedAt time.Duration
	// starts holds one start time per acquisition in progress. They complete almost in order, so
	// any completion removes the first.
	starts []time.Duration
}

// target returns the latency above which a commit is slow.
func (l *limit) target() time.Duration { return l.base + min(max(2*l.base, minDelay), maxDelay) }

// tryStart counts a new acquisition if the limit allows it, and reports whether it did. At the
// start of a spike, no slow commit has completed yet, so an overdue one closes the gate too.
func (l *limit) tryStart(now time.Duration) bool {
	isOverdue := len(l.starts) >= lightLoad && now-l.starts[0] > l.target()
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

// observe adapts the limit to an acquisition that has just been committed.
func (l *limit) observe(start, now time.Duration, isLightLoad bool) {
	latency, inProgress := max(now-start, 1), float64(len(l.starts))
	switch {
	case l.base == 0 || latency < l.base:
		l.base = latency
	case isLightLoad:
		l.base += (latency - l.base) / 8
	}
	switch {
	case latency > l.target():
		if !isLightLoad && start >= l.reducedAt {
			l.value, l.reducedAt = max(min(l.value, inProgress)/2, minLimit), now
		}
	case l.value >= max(initialLimit, 2*inProgress): // an unused limit would admit a spike
	case latency <= l.target()/2:
		l.value++
	default:
		l.value += 0.25
	}
}
