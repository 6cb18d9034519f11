package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// ErrYielded indicates that a leader is yielding to a candidate with a higher priority.
// [Client.RunElection] then cancels the context of the Lead function with ErrYielded as the cause.
var ErrYielded = errors.New("yielding to a candidate with a higher priority")

const (
	// defaultYieldAfter is the default minimum duration of a leadership. It keeps the leadership
	// from changing too often.
	defaultYieldAfter = 30 * time.Second

	// yieldPollInterval is how often a leader checks for a candidate with a higher priority.
	yieldPollInterval = 10 * time.Second
)

// YieldAfter sets the minimum time that [Client.RunElection] leads before it yields to a candidate
// with a higher [Priority]. The default is 30 seconds. A negative duration disables yielding.
func YieldAfter(d time.Duration) Option {
	return func(req *acquireRequest) { req.ensureHooks().yieldAfter = d }
}

// Yield blocks until a request with a higher priority is queued and the lock has been held for a
// minimum time, which the after argument specifies. It then nominates that request as the successor
// and returns nil. It does not release the lock.
//
// Yield returns an error if the hold ends or ctx is canceled first.
func (l *Lock) Yield(ctx context.Context, after time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	for wait := time.Until(l.grantedAt.Add(after)); ; wait = yieldPollInterval {
		sleep(ctx, max(wait, 0))
		if ctx.Err() != nil {
			return errors.Join(l.Err(), ctx.Err())
		}
		info, err := l.session.c.Get(ctx, l.Name(), Stale(), Limit(1))
		if err != nil || len(info.Waiters) == 0 || info.Waiters[0].Priority <= l.req.priority {
			continue
		}
		if l.Nominate(ctx, info.Waiters[0]) == nil {
			return nil
		}
	}
}

// leadContext returns a context that is canceled when the leader should yield. The stop function
// ends the polling goroutine and waits for it to exit.
func (l *Leadership) leadContext(ctx context.Context) (inner context.Context, stop func()) {
	after := cmp.Or(l.req.hooks.orDefault().yieldAfter, defaultYieldAfter)
	outer := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if after >= 0 && l.Yield(ctx, after) == nil {
			cancel(ErrYielded)
		}
	})
	return &holdContext{Context: ctx, hold: outer}, func() {
		cancel(context.Canceled)
		wg.Wait()
	}
}
