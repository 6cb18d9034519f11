package client

import (
	"context"
	"errors"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// AtLeast sets a minimum hold time. The lock stays unavailable to other requests until d has
// elapsed since the grant, even if it is unlocked earlier or the process exits. Use it to limit the
// rate of an operation. For a scheduled job, use [Every].
//
// The duration must be positive and at most 30 days. A break or a handover ends the minimum hold
// early.
//
// The option does not extend the holder's own validity. The Lock still ends with its session, even
// during the minimum hold time.
//
// AtLeast cannot be used with [Client.AcquireLease] or [Client.TryLease].
func AtLeast(d time.Duration) Option {
	return func(req *acquireRequest) { req.msg.MinHold, req.hasMinHold = d, true }
}

// lockAtLeast acquires a lock with a minimum hold time. If the session is lost during the request,
// it waits until any grant to that session has been released and then retries.
func (c *Client) lockAtLeast(ctx context.Context, req *acquireRequest) (*Lock, error) {
	start, maxWait := time.Now(), req.msg.Wait
	for {
		r := c.acquire(ctx, new(*req))
		if r.cleanupDone != nil {
			select {
			case <-r.cleanupDone:
			case <-req.session.closing:
			case <-ctx.Done():
			}
		}
		if maxWait != wire.Forever {
			req.msg.Wait = max(maxWait-time.Since(start), 0)
		}
		switch {
		case !errors.Is(r.err, ErrSessionExpired):
			return r.lock, r.err
		case ctx.Err() != nil:
			return nil, &Error{Op: req.op, Name: req.msg.Names[0], Err: contextError(ctx)}
		}
	}
}

// failMinHoldCall fails a request with a minimum hold time after its session has ended. The request
// may have been granted although its response was lost. The lock would then stay unavailable for
// the minimum hold time without any work being done, so failMinHoldCall releases such a grant in
// the background.
func (d *driver) failMinHoldCall(call *pendingCall) {
	var cleanupDone <-chan struct{}
	if call.sent {
		sessionRef, lastReceived := call.instance.ref, call.instance.lastMinHoldToken
		cleanupDone = d.c.startCleanup(call.acquire.msg.MinHold,
			func(ctx context.Context) { d.c.releaseRetained(ctx, sessionRef, call.name, lastReceived) })
	}
	if d.isClosing() || d.rejection != nil {
		d.rejectCall(call, nil)
		return
	}
	call.finish(result{cleanupDone: cleanupDone, err: (&Error{Err: ErrSessionExpired}).withOp(call.op, call.name)})
}

// releaseRetained releases the holds on name that outlived a lost session because of their minimum
// hold time. It skips tokens up to lastReceived, because a caller received those grants and may
// have started its work. Errors are ignored because the holds eventually expire.
func (c *Client) releaseRetained(ctx context.Context, sessionRef wire.Ref, name string, lastReceived uint64) {
	if c.awaitSessionEnd(ctx, sessionRef, name) != nil {
		return
	}
	info, _ := c.Get(ctx, name, Limit(wire.MaxEntries))
	for _, h := range info.Holders {
		if id := LeaseID(sessionRef.ID.RetainedLease(h.Token)); h.Token > lastReceived && id.matches(h.Lease) {
			_, _ = c.invoke(ctx, newReleaseRPC(LeaseRef{Name: name, ID: id, Token: h.Token}, 0))
		}
	}
}
