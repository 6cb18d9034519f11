package main

import (
	"context"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// yielding is a leadership that ends for the command when a candidate with a higher priority is to lead: with the end of the command it is
// handed over.
type yielding struct {
	*client.Lock
	ctx    context.Context //nolint:containedctx // it is what Context returns
	cancel context.CancelCauseFunc
	stop   time.Duration // for the command to end
	until  time.Time     // of that; read when ctx has ended
}

// yieldAfter begins to look for such a candidate once the leadership has lasted for a while.
func yieldAfter(l *client.Lock, after, stop time.Duration) *yielding {
	y := &yielding{Lock: l, stop: stop}
	y.ctx, y.cancel = context.WithCancelCause(l.Context())
	go func() {
		if l.Yield(y.ctx, after) == nil {
			y.until = time.Now().Add(stop)
			y.cancel(client.ErrYielded)
		}
	}()
	return y
}

// Context ends with the leadership, or when it is to be handed over.
func (y *yielding) Context() context.Context { return y.ctx }

// Err returns why it has ended.
func (y *yielding) Err() error {
	if err := y.Lock.Err(); err != nil {
		return err
	}
	return context.Cause(y.ctx)
}

// ValidUntil returns until when the command may run.
func (y *yielding) ValidUntil() time.Time {
	until := y.Lock.ValidUntil()
	if y.ctx.Err() != nil && !y.until.IsZero() && y.until.Before(until) {
		return y.until
	}
	return until
}
