package supervise

import (
	"context"
	"fmt"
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

// StopRequests carries the stop requests for one hold. There are at most three: one each for a
// break, a yield and the time limit.
type StopRequests chan StopRequest

// NewStopRequests returns a channel with enough capacity that senders never block.
func NewStopRequests() StopRequests { return make(StopRequests, 3) }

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

// A StuckError is the reason for stopping a command that appears to be stuck. Its text is recorded
// in the cluster, where other clients can read it.
type StuckError string

func (e StuckError) Error() string { return string(e) }

// OnTimeLimit sends a stop request after limit, which gives the command stopTime to exit. The
// returned function cancels the limit.
func (r StopRequests) OnTimeLimit(limit, stopTime time.Duration) (stop func() bool) {
	cause := StuckError(fmt.Sprintf("time limit of %v exceeded", limit))
	return time.AfterFunc(limit, func() { r <- StopRequest{Cause: cause, Deadline: time.Now().Add(stopTime)} }).Stop
}
