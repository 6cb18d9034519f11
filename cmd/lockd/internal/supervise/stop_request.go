package supervise

import (
	"context"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// minYieldTime is the minimum time that a leader's command is given to exit when the leader yields
// to another candidate.
const minYieldTime = 30 * time.Second

// A StopRequest is a request to stop the command gracefully while the lock is still held.
type StopRequest struct {
	Cause error
	// Deadline is the time by which the command must have exited. If it is zero, the command may
	// run for as long as the lock is valid.
	Deadline time.Time
}

// StopRequests carries the stop requests for one hold. There are at most two: one because an
// operator breaks the lock, and one because the leader yields.
type StopRequests chan StopRequest

// NewStopRequests returns a channel with enough capacity that senders never block.
func NewStopRequests() StopRequests { return make(StopRequests, 2) }

// OnBreak returns the client option that turns a graceful break into a stop request.
func (r StopRequests) OnBreak() client.Option {
	return client.OnBreak(func(e *client.BrokenError) { r <- StopRequest{Cause: e} })
}

// OnYield sends a stop request once l has been held for yieldAfter and a candidate with a higher
// priority is waiting. The request gives the command stopTime or minYieldTime to exit, whichever is
// longer. The returned function stops checking for such a candidate.
func (r StopRequests) OnYield(ctx context.Context, l *client.Lock, yieldAfter, stopTime time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if l.Yield(ctx, yieldAfter) == nil {
			r <- StopRequest{Cause: client.ErrYielded, Deadline: time.Now().Add(max(stopTime, minYieldTime))}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
