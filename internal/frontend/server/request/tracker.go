package request

import (
	"context"
	"sync/atomic"

	"github.com/lockd/lockd/internal/platform/sleep"
)

// maxDirectRequests is the number of requests in flight up to which a node counts as lightly
// loaded. On such a node, the goroutine that produces a message also writes it, because waking a
// worker would take longer. Under higher load, one wakeup serves many messages.
const maxDirectRequests = 4

// A Tracker counts the requests in flight on a node, including the commands of other nodes. It is
// safe for concurrent use, and acquires no mutex.
type Tracker struct {
	inFlight atomic.Int64
	draining atomic.Bool
	progress chan struct{} // wakes WaitUntil; capacity 1
	activity chan struct{} // see Activity; capacity 1
}

// NewTracker returns a tracker without requests.
func NewTracker() *Tracker {
	return &Tracker{progress: make(chan struct{}, 1), activity: make(chan struct{}, 1)}
}

// Start counts a request as in flight.
func (t *Tracker) Start() { t.inFlight.Add(1) }

// Done marks a request as complete. It must be called after the response is queued, because a
// draining node closes all connections as soon as no requests remain.
func (t *Tracker) Done() {
	t.inFlight.Add(-1)
	t.NotifyDrain()
}

// IsIdle reports whether no request is in flight.
func (t *Tracker) IsIdle() bool { return t.inFlight.Load() == 0 }

// IsLightlyLoaded reports whether messages should be written without the workers.
func (t *Tracker) IsLightlyLoaded() bool { return t.inFlight.Load() <= maxDirectRequests }

// NoteActivity records that the node has work, such as a request, a keepalive or a log entry.
func (t *Tracker) NoteActivity() { sleep.Wake(t.activity) }

// Activity returns a channel that has a value after NoteActivity. It supports one receiver.
func (t *Tracker) Activity() <-chan struct{} { return t.activity }

// StartDraining records that the node is shutting down, and must reject new requests.
func (t *Tracker) StartDraining() { t.draining.Store(true) }

// IsDraining reports whether StartDraining has been called.
func (t *Tracker) IsDraining() bool { return t.draining.Load() }

// WaitUntil blocks until done returns true, or returns the cause of ctx. While the node is
// draining, it calls done again after Done and NotifyDrain.
func (t *Tracker) WaitUntil(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-t.progress:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// NotifyDrain makes WaitUntil check its condition again.
func (t *Tracker) NotifyDrain() {
	if t.draining.Load() {
		sleep.Wake(t.progress)
	}
}
