package client

import (
	"context"
	"fmt"
	"time"
)

// Timeout limits the total time until the grant, including connecting, waiting and confirming.
// Unlike [MaxWait], it also applies during an outage. Unlike a deadline of the context of
// [Client.WithLock], it does not limit the work. The duration must be positive.
//
// After d, the call fails with [ErrNotAcquired] if the request is queued and the cluster is
// responsive, and otherwise with [ErrUnavailable]. A late grant is released in the background.
func Timeout(d time.Duration) Option {
	return func(req *acquireRequest) { req.timeout, req.hasTimeout = d, true }
}

// A totalTimeoutError is the cause of a context that the Timeout option has ended.
type totalTimeoutError time.Duration

func (e totalTimeoutError) Error() string { return fmt.Sprintf("timed out after %v", time.Duration(e)) }

// Is reports whether target is context.DeadlineExceeded.
func (totalTimeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// withTimeout applies the Timeout option to ctx.
func (req *acquireRequest) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if !req.hasTimeout {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, req.timeout, totalTimeoutError(req.timeout))
}

// isQueued reports whether a call waits for another holder rather than for the cluster. The core
// opens a second connection when the first is unresponsive.
func (d *driver) isQueued(call *pendingCall) bool {
	if !call.wasQueued || call.isEmbargoed || call.instance != d.instance || call.lastErr != nil {
		return false
	}
	_, leader := d.c.dir.members()
	return leader != 0 && d.isConnected() && (d.conns[0] == nil || d.conns[1] == nil)
}
