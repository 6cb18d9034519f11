package fairqueue

import (
	"slices"
	"time"
)

const (
	// minWindow is the smallest window. It allows one Raft batch to fill while another commits.
	minWindow = 64
	// latencyPerItem is the commit latency that adds one item to the window. It approximates the
	// CPU time of an item on a slow machine, so a full window takes at most about one commit to
	// process.
	latencyPerItem = 50 * time.Microsecond
	// maxLatency is the base latency that suspends the window. It would be too large to matter, and
	// measuring it would block heavy flows for several slow commits.
	maxLatency = 100 * time.Millisecond
	// unsharedFactor multiplies the window while no light flow is active.
	unsharedFactor = 8
	// measureInterval is the time between two measurements of the commit latency, as a multiple of
	// that latency.
	measureInterval = 32
	// measureRetryDelay is the time until the next measurement if the measured item has failed.
	measureRetryDelay = 100 * time.Millisecond
)

// window limits the number of items that heavy flows have in flight.
//
// A fixed size would limit throughput on slow disks and networks, so the size is proportional to
// the commit latency. The latency of a full window is not a usable measure, because it grows with
// the window. While items are waiting, the window therefore drains periodically and measures the
// latency of a single item, like the ProbeRTT state of TCP BBR.
//
// The zero value is an empty window of the minimum size.
type window struct {
	inFlight int
	size     int           // ignored if it is below minWindow
	base     time.Duration // latency that the size must cover; see Queue.SetBaseLatency

	state      windowState
	measuredAt time.Time // start of the latest measurement
	dueAt      time.Time // earliest start of the next measurement
	// latencies holds the latest measurements, newest first. The lowest determines the size, so
	// that a few slow commits do not enlarge the window.
	latencies [6]time.Duration
	samples   int // number of valid elements in latencies
}

type windowState uint8

const (
	open      windowState = iota
	draining              // no item is admitted until the window is empty
	measuring             // exactly one item is in flight
)

// admit adds an item to the window if there is capacity, and reports whether it did. It always
// admits an item to an empty window. If shared is true, a light flow is active.
//
// The window holds atLeast items, which must cover those that currently bypass it. Otherwise a
// producer could take almost all of the throughput by spreading its items over many flows.
func (w *window) admit(shared bool, atLeast int) bool {
	limit := max(w.size, int(w.base/latencyPerItem), minWindow)
	if !shared {
		limit *= unsharedFactor
	}
	switch {
	case w.state == draining && w.inFlight == 0:
		w.state, w.measuredAt = measuring, time.Now()
	case w.state != open, w.inFlight >= max(limit, atLeast):
		return false
	}
	w.inFlight++
	return true
}

// admitUnlimited adds an item regardless of the size, and abandons any measurement.
func (w *window) admitUnlimited() {
	w.state = open
	w.inFlight++
}

// release removes a completed item from the window.
func (w *window) release(committed bool) {
	w.inFlight--
	if w.state != measuring {
		return
	}
	w.state = open
	if !committed {
		w.dueAt = time.Now().Add(measureRetryDelay)
		return
	}
	copy(w.latencies[1:], w.latencies[:])
	w.latencies[0] = time.Since(w.measuredAt)
	w.samples = min(w.samples+1, len(w.latencies))
	w.size = int(slices.Min(w.latencies[:w.samples]) / latencyPerItem)
	// A single measurement may be a stall, so the interval depends on the lower of the last two.
	// The first measurement is therefore repeated immediately.
	w.dueAt = w.measuredAt.Add(measureInterval * min(w.latencies[0], w.latencies[1]))
}

// measureIfDue starts draining the window, unless the latest measurement is recent.
func (w *window) measureIfDue(now time.Time) {
	if w.state == open && !now.Before(w.dueAt) {
		w.state = draining
	}
}
