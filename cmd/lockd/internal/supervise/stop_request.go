package supervise

import (
	"context"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// yieldTime is the minimum time that a command has to exit when it yields to another candidate.
const minYieldTime = 30 * time.Second

// A StopRequest asks a holder to finish while it still holds the lock.
type StopRequest struct {
	Cause error
	Until time.Time // zero if only the lock's validity limits the holder
}

// StopRequests carries the stop requests for one grant: at most one break and one yield.
type StopRequests chan StopRequest

// NewStopRequests returns a channel with enough capacity that senders never block.
func NewStopRequests() StopRequests { return make(StopRequests, 2) }

// OnBreak returns the client option that turns a graceful break into a stop request.
func (r StopRequests) OnBreak() client.Option {
	return client.OnBreak(func(e *client.BrokenError) { r <- StopRequest{Cause: e} })
}

// OnYield sends a stop request once l has been held for yieldAfter and a candidate with a higher
// priority is waiting. The command gets at least stopTime to exit. The returned function stops
// checking for such a candidate.
func (r StopRequests) OnYield(ctx context.Context, l *client.Lock, yieldAfter, stopTime time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if l.Yield(ctx, yieldAfter) == nil {
			r <- StopRequest{Cause: client.ErrYielded, Until: time.Now().Add(max(stopTime, minYieldTime))}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
