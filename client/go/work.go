package client

import (
	"context"
	"errors"
	"time"
)

const opClose = "close session"

var errStillWorking = errors.New("a function is still running under a lock, so the locks are left to expire")

// beginWork records that a function of WithLock or RunElection starts under l, and that closing the
// session must wait for endWork. It returns false if the hold has ended.
func (l *Lock) beginWork() bool {
	l.mu.Lock()
	l.workDone = make(chan struct{})
	l.mu.Unlock()
	// Close ends the hold before it reads workDone, so either it waits or the work does not start.
	return l.Err() == nil
}

// endWork must be called after every call to beginWork.
func (l *Lock) endWork() { close(l.workDone) }

// pendingWork returns a channel that is closed when the function that runs under l has returned, or
// nil if none is running.
func (l *Lock) pendingWork() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.workDone == nil || isClosed(l.workDone) {
		return nil
	}
	return l.workDone
}

// closeAfterWork ends the holds of s, waits for the functions that run under them, and then starts
// to close the session in the cluster. The wait lasts at most one TTL, which is as long as a
// function has after any other loss. If ctx ends first, closeAfterWork returns false, and the
// locks are not released.
func (s *Session) closeAfterWork(ctx context.Context) bool {
	callers := make(map[*Lock]bool) // a function that passes its own context cannot be waited for
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		callers[h.lock] = true
	}
	trace, alreadyDone := encodeTrace(ctx), ctx.Err() != nil
	timeout, timedOut := time.After(s.cfg.TTL), false
	for {
		var work <-chan struct{}
		s.driver.step(func(d *driver, now time.Duration) {
			d.endHolds()
			d.instance.cancel(ErrReleased)
			for _, l := range d.holds {
				if work = l.pendingWork(); work != nil && !callers[l] && !timedOut {
					return
				}
			}
			work, d.closeTrace = nil, trace
			d.close(now)
		})
		if work == nil {
			return true
		}
		waitCtx, cancel := s.c.releaseContext(ctx, alreadyDone)
		select {
		case <-work:
		case <-timeout:
			timedOut = true
		case <-waitCtx.Done():
			cancel()
			return false
		}
		cancel()
	}
}
