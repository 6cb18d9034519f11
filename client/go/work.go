package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
)

const opClose = "close session"

var errStillWorking = errors.New("a function is still running under a lock, so the locks are left to expire")

// Work is used by work.FromContext.
func (h holdInfo) Work() *work.Counter {
	if h.lock == nil {
		return nil
	}
	return &h.lock.work
}

// beginWork records that a function of WithLock or RunElection starts under l, and that closing the
// session must wait for l.work.End. It returns false if the hold has ended.
func (l *Lock) beginWork() bool {
	l.work.Begin()
	return l.Err() == nil
}

// endWork records that the function has returned with the given result. It returns an error if the
// hold ended before that.
func (l *Lock) endWork(r Result) (lossErr error) {
	defer l.work.End()
	lossErr = l.lossCause()
	l.setWorkResult(r, lossErr != nil)
	if errors.Is(lossErr, ErrClosed) && l.leased == nil {
		// The end of the session would free the lock without the result.
		l.sendRelease(&release{lock: l})
	}
	return lossErr
}

// closeAfterWork ends the holds and calls of s, waits for the functions that run under the holds
// and for background releases, and then starts to close the session in the cluster. Functions get
// at most one TTL, as after any other loss. After an error, the locks are not released.
func (s *Session) closeAfterWork(ctx context.Context) error {
	callers := make(map[*Lock]bool) // a function that passes its own context cannot be waited for
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		callers[h.lock] = true
	}
	trace, alreadyDone := encodeTrace(ctx), ctx.Err() != nil
	closeSession := func(d *driver, now time.Duration) {
		d.closeTrace = trace
		d.close(now)
	}
	var running []<-chan struct{}
	var hasDelay, closed bool
	s.driver.step(func(d *driver, now time.Duration) {
		d.endHolds()
		d.instance.cancel(ErrReleased)
		locks := slices.AppendSeq(slices.Clone(d.stopping), maps.Values(d.holds))
		for _, l := range slices.AppendSeq(locks, maps.Keys(d.leasedLocks)) {
			if done := l.work.Pending(); done != nil && !callers[l] {
				running = append(running, done)
			}
			hasDelay = hasDelay || l.req.msg.Delay > 0
		}
		if closed = len(running) == 0 && s.c.releases.mark() == 0; closed {
			closeSession(d, now)
		} else {
			d.failCalls(now)
		}
	})
	if closed {
		return nil
	}
	ctx, cancel := s.c.releaseContext(ctx, alreadyDone)
	defer cancel()
	if err := s.awaitWork(ctx, running, hasDelay); err != nil {
		return err
	}
	// A Close that overtook a release would discard its result, and the lock-delay of a forfeit.
	if !s.c.waitForReleases(ctx, s.c.releases.mark()) {
		return wrapBoth(context.Cause(ctx), errReleasePending)
	}
	s.driver.step(closeSession)
	return nil
}

// awaitWork waits until all channels are closed or one TTL has passed. It fails if ctx ends first,
// or if the time passes and a release would skip a lock-delay.
func (s *Session) awaitWork(ctx context.Context, running []<-chan struct{}, hasDelay bool) error {
	timeout := time.After(s.cfg.TTL)
	for _, done := range running {
		select {
		case <-done:
		case <-timeout:
			if hasDelay {
				return errStillWorking
			}
			return nil
		case <-ctx.Done():
			return wrapBoth(context.Cause(ctx), errStillWorking)
		}
	}
	return nil
}

// failCalls fails all pending calls, but not releases, and cancels them in the cluster. The session
// stays open while Close waits, so a queued request could otherwise be granted, and a function that
// is blocked in a call would not return.
func (d *driver) failCalls(now time.Duration) {
	for _, call := range d.sortedCalls() {
		// Only keys outlive the session, because the client releases a late grant.
		call.fail(&Error{Known: !call.sent || call.op != opUpdateKeys, Err: ErrClosed})
		d.abandon(now, call)
	}
}
