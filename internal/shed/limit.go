package shed

import (
	"time"

	"github.com/lockd/lockd/internal/pacing"
)

const (
	// lightLoad is the number of requests in flight up to which they barely delay each other.
	lightLoad = 16
	// targetLatency is the time in flight that a shedding gate allows on a fast cluster.
	targetLatency = 250 * time.Millisecond
)

// A limit is the number of requests that a lane may have in flight.
//
// A node's Throttle events are the best source, but a node sends none if it receives each request
// on its own connection. During a lasting overload, the limit therefore also follows the latency.
type limit struct {
	maximum     int
	fromNode    pacing.Limit
	fromLatency int           // at most maximum
	baseLatency time.Duration // of the latest request under a light load
}

func (l *limit) allows(inFlight int) bool {
	return inFlight < l.fromLatency && l.fromNode.Allows(inFlight)
}

// target returns the time in flight above which requests are queuing in the cluster.
func (l *limit) target() time.Duration { return max(targetLatency, 2*l.baseLatency) }

// observe records the latency of a request that started as one of inFlight requests.
func (l *limit) observe(inFlight int, latency time.Duration, isShedding bool) {
	l.fromNode.Grow()
	if inFlight <= lightLoad {
		l.baseLatency = latency
	}
	l.fromLatency = l.maximum
	if isShedding && latency > 0 {
		// At full throughput, the latency is proportional to the requests in flight (Little's law).
		fitting := int64(inFlight) * int64(l.target()) / int64(latency)
		l.fromLatency = int(min(max(fitting, lightLoad), int64(l.maximum)))
	}
}

// clear raises the limit to its maximum.
func (l *limit) clear() {
	l.fromNode.Clear()
	l.fromLatency = l.maximum
}
