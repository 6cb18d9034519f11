package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A releaseQueue numbers the background releases of a client, so that a request can wait for those
// that preceded it. It is safe for concurrent use.
type releaseQueue struct {
	last     atomic.Uint64              // number of the latest release
	finished atomic.Uint64              // all releases up to this number have finished
	overdue  atomic.Pointer[completion] // the latest argument of addOverdue

	mu      sync.Mutex    // guards pending, and changes to the numbers
	pending []*completion // the releases after finished
}

// add records a release that ends when done is complete.
func (q *releaseQueue) add(done *completion) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trimLocked()
	q.pending = append(q.pending, done)
	q.last.Add(1)
}

// addOverdue is like add for a release whose caller has stopped waiting.
func (q *releaseQueue) addOverdue(done *completion) {
	q.overdue.Store(done)
	q.add(done)
}

// hasOverdue reports whether the latest overdue release is still pending.
func (q *releaseQueue) hasOverdue() bool {
	done := q.overdue.Load()
	return done != nil && !done.isDone.Load()
}

func (q *releaseQueue) trimLocked() {
	for len(q.pending) > 0 && q.pending[0].isDone.Load() {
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

// blocker returns a pending release up to mark, or nil if there is none. It prefers the last one,
// after which the others have usually finished too.
func (q *releaseQueue) blocker(mark uint64) *completion {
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
	if last := q.pending[mark-finished-1]; !last.isDone.Load() {
		return last
	}
	return q.pending[0]
}

// waitForReleases blocks until the background releases up to mark have finished or ctx is canceled,
// and reports whether they have finished.
func (c *Client) waitForReleases(ctx context.Context, mark uint64) bool {
	for done := c.releases.blocker(mark); done != nil; done = c.releases.blocker(mark) {
		if !c.waiters.wait(ctx, done) {
			return false
		}
	}
	return true
}

// followReleases is like waitForReleases for a request, which also ends when the client is closed.
func (c *Client) followReleases(ctx context.Context, mark uint64) error {
	if c.releases.blocker(mark) == nil {
		return nil
	}
	ctx, cancel := c.cancelOnClose(ctx)
	defer cancel()
	if c.waitForReleases(ctx, mark) {
		return nil
	}
	err := context.Cause(ctx)
	if !errors.Is(err, ErrClosed) {
		return c.dir.withDiskStall(err, wrapBoth(err, errReleasePending))
	}
	return err
}

var errReleasePending = wrapBoth(ErrUnavailable, errors.New("an earlier release is not confirmed"))

// mayOvertake reports whether req may be sent before earlier releases are confirmed. Neither its
// grant nor its place in a queue may depend on whether they took effect first.
func (req *acquireRequest) mayOvertake() bool {
	m := &req.msg
	return m.Mode == ModeExclusive && m.Priority == 0 && (m.Wait == 0 || m.Wait == wire.Forever) &&
		m.LeaseTTL == 0 && !req.hasMinHold && req.reentersToken == 0 && req.onQueued == nil && req.pool == nil
}

// acquireInOrder is like Session.do for an acquire call, but saves the round trip of the pending
// releases if it can. It returns the call that has the result.
func (c *Client) acquireInOrder(ctx context.Context, call *pendingCall) *pendingCall {
	req := call.acquire
	s := req.session
	op := req.coreOp(call)
	mark := c.releases.mark()
	if deadline, ok := ctx.Deadline(); ok {
		op.Timeout = time.Until(deadline)
	}
	if mark == 0 || !req.mayOvertake() {
		s.doAfter(ctx, mark, call, op)
		return call
	}
	original := *req // the driver modifies req
	r := s.doAfter(ctx, 0, call, op)
	if r.err != nil && (!isRejection(r.err) || ctx.Err() != nil) {
		return call
	}
	err := c.followReleases(ctx, mark)
	if r.lock != nil {
		lossErr := r.lock.lossCause()
		if err == nil && lossErr == nil {
			return call
		}
		r.lock.discard()
		if err == nil && !errors.Is(lossErr, ErrSessionExpired) {
			err = lossErr
		}
	}
	next := newAcquireCall(new(original))
	next.acquire.msg.Owner, next.observer = s.lastOwner.Add(1), call.observer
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
	return e.Known && e.Code != 0
}
