package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// A queueObserver reads the holders for which a queued request waits, and reports them to the
// OnQueued callback. A request that is never queued starts no goroutine. Only the goroutine of the
// request may call start and stop.
type queueObserver struct {
	position atomic.Uint64 // first reported position, starting at 1; 0 until the request is queued

	cancel  context.CancelFunc // nil until the goroutine has started
	running sync.WaitGroup
	holders []Holder
}

// start starts the goroutine if the request is queued, unless it has done so before.
func (o *queueObserver) start(ctx context.Context, req *acquireRequest) {
	position := o.position.Load()
	if position == 0 || o.cancel != nil {
		return
	}
	ctx, o.cancel = context.WithCancel(ctx)
	o.running.Go(func() {
		// Use a linearizable read, because a stale read could miss the hold that blocks this
		// request.
		info, err := req.session.c.Get(ctx, req.msg.Names[0], Limit(10))
		if err != nil {
			info = LockInfo{} // report the position without the holders
		}
		o.holders = slices.Clone(info.Holders)
		if req.onQueued != nil && ctx.Err() == nil {
			req.onQueued(QueueInfo{Ahead: int(position - 1), Holders: info.Holders})
		}
	})
}

// stop waits for the goroutine to exit.
func (o *queueObserver) stop() {
	if o.cancel != nil {
		o.cancel()
		o.running.Wait()
	}
}
