package client

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// Unlock releases the lock, and reports the result that [Lock.SetResult] has set. The hold ends
// locally as soon as Unlock is called, even if it fails. It is safe to call Unlock more than once.
//
// Unlock blocks until the cluster confirms the release, unless the lock was acquired with
// [BackgroundRelease]. If ctx is canceled first, it returns an error and the release continues.
//
// An error that matches [ErrLockLost] means that the hold had already ended. If the Known field of
// that [Error] is false, the session was lost before the release was confirmed, and the lock may
// stay unavailable until the session expires.
func (l *Lock) Unlock(ctx context.Context) error {
	c, alreadyDone := l.session.c, ctx.Err() != nil
	var earlier uint64
	if !l.inBackground {
		earlier = c.releases.mark()
	}
	call := l.unlock()
	if l.inBackground && !isClosed(call.done) {
		return nil
	}
	ctx, cancel := c.releaseContext(ctx, alreadyDone)
	defer cancel()
	if !call.wait(ctx) {
		return &Error{Op: opUnlock, Name: l.Name(), Err: context.Cause(ctx)}
	}
	if errors.Is(call.result.err, ErrSessionExpired) {
		l.session.awaitLossReport(ctx)
	}
	_ = c.releases.wait(ctx, earlier) // this release has its result even if ctx ends
	return alsoMatch(call.result.err, ErrNotHeld, ErrLockLost)
}

// unlock starts the release on its first call, and returns the call that tracks it.
func (l *Lock) unlock() *pendingCall {
	var record bool
	l.startRelease.Do(func() { record = l.release() })
	if record && l.isRecorded() {
		// The exporter runs after the release is sent, so that it cannot keep the lock unavailable.
		l.session.c.telemetry.recordHold(l, ErrReleased, time.Now())
	}
	return l.unlockCall
}

// release ends the hold and starts l.unlockCall. If the result is true, the hold had not ended
// before, and the caller must record it.
func (l *Lock) release() (first bool) {
	call := newCall(opUnlock, l.Name())
	l.mu.Lock()
	l.unlockCall = call
	l.mu.Unlock()
	err := l.Err()
	first = l.endUnrecorded(ErrReleased)
	switch {
	case errors.Is(err, ErrReleased): // released by closing the session
		call.finish(result{})
	case err != nil:
		call.fail(&Error{Known: true, Err: err})
		if errors.Is(err, ErrBroken) { // free the lock before the grace period ends
			l.sendRelease(newCall(opUnlock, l.Name()))
		}
	default:
		if call.inBackground = l.inBackground; call.inBackground {
			l.session.c.releases.add(call.done)
		}
		l.sendRelease(call)
	}
	return first
}

// sendRelease releases a hold that has ended locally, and reports the result to call.
func (l *Lock) sendRelease(call *pendingCall) {
	if l.leased != nil {
		l.leased.unlock(call)
		return
	}
	now, ok := l.session.driver.beginStep()
	if !ok {
		call.finish(result{}) // closing the session released the lock
		return
	}
	l.session.driver.release(now, call, l)
	l.session.driver.endStep(now)
}

// logFailedRelease reports the error of a finished call if it is a release that nobody waits for.
func (d *driver) logFailedRelease(call *pendingCall) {
	if err := call.result.err; err != nil && call.op == opUnlock && call.inBackground {
		d.c.log.post(func(log *slog.Logger) { log.WarnContext(d.s.ctx, "background release failed", "error", err) })
	}
}

// release sends the release of l and finishes the call when the cluster confirms it.
func (d *driver) release(now time.Duration, call *pendingCall, l *Lock) {
	if d.holds[l.callID] != l {
		call.fail(&Error{Known: true, Err: ErrLockLost})
		return
	}
	d.removeHold(l)
	l.acquireCall.releaseOptions = optionList(l.releaseOptions())
	id, err := d.core.Release(now, l.callID)
	if err != nil { // the core has already detected the loss of the session
		call.fail(&Error{Known: true, Err: ErrSessionExpired})
		return
	}
	call.id = id
	d.calls[id] = call
}
