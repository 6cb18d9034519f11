package main

import (
	"context"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// yieldTime is the minimum time that a command has to exit when it yields to another candidate.
const minYieldTime = 30 * time.Second

// A StopRequest asks a holder to finish while it still holds the lock.
type stopRequest struct {
	cause error
	until time.Time // zero if only the lock's validity limits the holder
}

// StopRequests carries the stop requests for one grant: at most one break and one yield.
type stopRequests chan stopRequest

func newStopRequests() stopRequests { return make(stopRequests, 2) }

// OnBreak returns the client option that turns a graceful break into a stop request.
func (r stopRequests) onBreak() client.Option {
	return client.OnBreak(func(e *client.BrokenError) { r <- stopRequest{cause: e} })
}

// OnYield sends a stop request once l has been held for yieldAfter and a candidate with a higher
// priority is waiting. The command gets at least stopTime to exit. The returned function stops
// checking for such a candidate.
func (r stopRequests) onYield(ctx context.Context, d *lockRequest, l *client.Lock) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if l.Yield(ctx, d.yieldAfter) == nil {
			r <- stopRequest{cause: client.ErrYielded, until: time.Now().Add(max(d.stopTime, minYieldTime))}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
