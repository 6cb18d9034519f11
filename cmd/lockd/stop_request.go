package main

import (
	"context"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// yieldTime is the minimum time that a command has to exit when it yields to another candidate.
const yieldTime = 30 * time.Second

// stopRequest asks a holder to finish while it still holds the lock.
type stopRequest struct {
	cause error
	until time.Time // deadline for the holder; zero if only the lock's validity limits it
}

// stopRequests carries the stop requests for one grant: at most one break and one yield.
type stopRequests chan stopRequest

func newStopRequests() stopRequests { return make(stopRequests, 2) }

// onBreak returns the option that turns a graceful break into a stop request.
func (r stopRequests) onBreak() client.Option {
	return client.OnBreak(func(e *client.BrokenError) { r <- stopRequest{cause: e} })
}

// onYield sends a stop request when the leader has led for d.yieldAfter and a candidate with a
// higher priority is waiting. The returned function stops checking for such a candidate.
func (r stopRequests) onYield(ctx context.Context, d *demand, l *client.Lock) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var checking sync.WaitGroup
	checking.Go(func() {
		if l.Yield(ctx, d.yieldAfter) == nil {
			r <- stopRequest{cause: client.ErrYielded, until: time.Now().Add(max(d.stopTime, yieldTime))}
		}
	})
	return func() {
		cancel()
		checking.Wait()
	}
}
