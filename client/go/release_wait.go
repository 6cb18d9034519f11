package client

import (
	"cmp"
	"context"
	"errors"
	"time"
)

const (
	// lastAttemptTimeout limits a release or a close whose context has already ended. The process
	// usually exits next, so the request cannot be left to a background goroutine.
	lastAttemptTimeout = 500 * time.Millisecond

	// minReleaseWait is how long a release waits for its confirmation even if that passes the
	// caller's deadline. A healthy cluster needs less.
	minReleaseWait = 100 * time.Millisecond
)

// minimumWait returns the time for a release that starts late by the given time. The releases that
// follow a deadline share minReleaseWait. Work that has outlasted that too gets a new one.
func minimumWait(late time.Duration) time.Duration {
	if late > 0 && late < minReleaseWait {
		return minReleaseWait - late
	}
	return minReleaseWait
}

// timeoutIfDone returns the timeout for releaseContext. It must be called before the hold ends,
// which may cancel ctx.
func timeoutIfDone(ctx context.Context) time.Duration {
	if ctx.Err() != nil {
		return lastAttemptTimeout
	}
	return 0
}

// releaseContext returns the context that limits the wait for the confirmation of a release.
//
// A timeout other than zero replaces the cancellation of ctx. So does the request timeout if the
// caller has passed the hold's own context, which the release cancels. The deadline of ctx applies
// in every case, but see minReleaseWait. An ended ctx gets no time while another release is
// overdue, so that nested locks do not add up their waits.
func (c *Client) releaseContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	cause := context.Cause(ctx)
	if errors.Is(cause, ErrReleased) {
		cause, timeout = nil, cmp.Or(timeout, c.cfg.RequestTimeout)
	}
	deadline, hasDeadline := ctx.Deadline()
	if cause != nil && c.releases.hasOverdue() {
		deadline, hasDeadline = time.Now(), true
	}
	if timeout == 0 && (!hasDeadline || time.Until(deadline) >= minReleaseWait) {
		return ctx, func() {}
	}
	if hasDeadline {
		remaining := time.Until(deadline)
		if !c.releases.hasOverdue() {
			remaining = max(remaining, minimumWait(-remaining))
		}
		timeout = min(cmp.Or(timeout, remaining), remaining)
	}
	return context.WithTimeoutCause(context.WithoutCancel(ctx), timeout, cause)
}

// blockReleaseContext is like releaseContext for the release after a function. A cancellation of ctx
// counts as a deadline that has passed, unless the client has caused it by closing.
func (c *Client) blockReleaseContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	wait, cancel := c.releaseContext(ctx, timeout)
	if ctx.Done() == nil {
		return wait, cancel
	}
	start := time.Now()
	stop := context.AfterFunc(ctx, func() {
		if !errors.Is(context.Cause(ctx), ErrReleased) {
			sleep(wait, minReleaseWait-time.Since(start))
			cancel()
		}
	})
	return wait, func() {
		stop()
		cancel()
	}
}
