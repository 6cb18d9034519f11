package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A releaseQueue numbers the background releases of a client, so that a request can wait for those
// that preceded it. It is safe for concurrent use.
type releaseQueue struct {
	last     atomic.Uint64 // number of the latest release
	finished atomic.Uint64 // all releases up to this number have finished

	mu      sync.Mutex        // guards pending, and changes to the numbers
	pending []<-chan struct{} // the releases after finished; each channel is closed when its release ends
}

// add records a release that ends when done is closed.
func (q *releaseQueue) add(done <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trimLocked()
	q.pending = append(q.pending, done)
	q.last.Add(1)
}

func (q *releaseQueue) trimLocked() {
	for len(q.pending) > 0 && isClosed(q.pending[0]) {
		q.pending[0], q.pending = nil, q.pending[1:]
		q.finished.Add(1)
	}
}

// mark returns the number of the latest release, or 0 if no release is pending.
func (q *releaseQueue) mark() uint64 {
	if last := q.last.Load(); q.blocker(last) != nil {
		return last
	}
	return 0
}

// blocker returns the channel of a pending release up to mark, or nil if there is none. It prefers
// the last one, after which the others have usually finished too.
func (q *releaseQueue) blocker(mark uint64) <-chan struct{} {
	if mark <= q.finished.Load() {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trimLocked()
	finished := q.finished.Load()
	if mark <= finished {
		return nil
	}
	if last := q.pending[mark-finished-1]; !isClosed(last) {
		return last
	}
	return q.pending[0]
}

// wait blocks until all releases up to mark have finished. It returns the cause of ctx if that is
// canceled first.
func (q *releaseQueue) wait(ctx context.Context, mark uint64) error {
	for done := q.blocker(mark); done != nil; done = q.blocker(mark) {
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// awaitReleases blocks until the background releases up to mark have finished, ctx is canceled or
// the client is closed.
func (c *Client) awaitReleases(ctx context.Context, mark uint64) error {
	if c.releases.blocker(mark) == nil {
		return nil
	}
	ctx, cancel := c.cancelOnClose(ctx)
	defer cancel()
	err := c.releases.wait(ctx, mark)
	if err != nil && !errors.Is(err, ErrClosed) {
		return c.dir.withDiskStall(err, wrapBoth(err, errReleasePending))
	}
	return err
}

var errReleasePending = wrapBoth(ErrUnavailable, errors.New("an earlier release is not confirmed"))

// mayOvertake reports whether req may be sent before earlier releases are confirmed. Its grant must
// not depend on whether they took effect first, and must leave nothing behind if it is not used.
func (req *acquireRequest) mayOvertake() bool {
	return req.msg.Mode != ModeSlot && req.msg.LeaseTTL == 0 && !req.hasMinHold && req.reentersToken == 0
}

// acquireInOrder is like Session.do for an acquire call, but saves the round trip of the pending
// releases if it can. It returns the call that has the result.
func (c *Client) acquireInOrder(ctx context.Context, req *acquireRequest, call *pendingCall) *pendingCall {
	s, op, mark := req.session, req.coreOp(call), c.releases.mark()
	if mark == 0 || !req.mayOvertake() {
		s.doAfter(ctx, mark, call, op)
		return call
	}
	msg := req.msg // the driver modifies the original
	r := s.doAfter(ctx, 0, call, op)
	if r.err != nil && !isRejection(r.err) {
		return call
	}
	err := c.awaitReleases(ctx, mark)
	if r.lock != nil {
		lossErr := r.lock.lossCause()
		if err == nil && lossErr == nil {
			return call
		}
		r.lock.unlock()
		if err == nil && !errors.Is(lossErr, ErrSessionExpired) {
			err = lossErr
		}
	}
	msg.Owner = s.lastOwner.Add(1)
	next := call.repeat(&msg)
	if err != nil {
		next.fail(&Error{Known: r.lock == nil, Err: err})
		return next
	}
	op.Body = next
	s.doAfter(ctx, 0, next, op)
	return next
}

// isRejection reports whether the cluster has rejected a request. The cause may then be a hold
// whose release the request overtook.
func isRejection(err error) bool {
	e := asError(err)
	return e.Known && e.Code != 0 && wire.Code(e.Code) != wire.TimedOut
}
