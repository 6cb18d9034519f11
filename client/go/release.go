package client

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// A release tracks the release of a Lock until its result is known.
type release struct {
	lock         *Lock
	inBackground bool // Unlock does not wait for the result
	isDeferred   bool // the end of the work releases the lock instead; see leaveWork
	done         completion
	err          error // set before done is complete
}

func (r *release) finish(err error) {
	r.err = err
	r.done.complete()
}

func (r *release) fail(e *Error) { r.finish(e.withOp(opUnlock, r.lock.Name())) }

// Unlock releases the lock, and reports the result that [Lock.SetResult] has set. The hold ends
// locally as soon as Unlock is called, even if it fails. It is safe to call Unlock more than once.
//
// Unlock blocks until the cluster confirms the release, unless the lock was acquired with
// [BackgroundRelease]. If ctx ends first, Unlock returns an error, and the release continues as with
// that option. Unlock waits for up to 100 ms past a deadline. If ctx was canceled before the call,
// as by a signal, it still waits for half a second.
//
// An error that matches [ErrLockLost] means that the hold had already ended. If the Known field of
// that [Error] is false, the session was lost before the release was confirmed, and the lock may
// stay unavailable until the session expires.
//
// After a success with [Every], Unlock returns nil only if the cluster has recorded it. If the release
// fails, Unlock reports the success separately until ctx ends, and then returns [ErrNotRecorded].
func (l *Lock) Unlock(ctx context.Context) error {
	timeout := timeoutIfDone(ctx)
	return l.unlockAndWait(func() (context.Context, context.CancelFunc) {
		return l.session.c.releaseContext(ctx, timeout)
	})
}

// unlockAndWait implements Unlock. It calls limitWait after the hold has ended.
func (l *Lock) unlockAndWait(limitWait func() (context.Context, context.CancelFunc)) error {
	c, r := l.session.c, &l.release
	earlier := c.releases.mark()
	l.unlock()
	if late := l.lateRelease.Load(); late != nil && r.isDeferred {
		r = late
	}
	if r.inBackground {
		if !r.done.isDone.Load() {
			return nil
		}
		earlier = 0
	}
	ctx, cancel := limitWait()
	defer cancel()
	err := l.awaitRelease(ctx, r, earlier)
	if l.req.hasSchedule {
		return l.confirmSuccess(ctx, err)
	}
	return err
}

// awaitRelease waits for r, and then for the background releases up to the mark earlier.
func (l *Lock) awaitRelease(ctx context.Context, r *release, earlier uint64) error {
	c := l.session.c
	isDone := c.waiters.wait(ctx, &r.done)
	if !isDone {
		c.releases.addOverdue(&r.done)
	}
	if l.isOverLimit.Load() && errors.Is(l.Err(), ErrTimeLimit) {
		return &Error{Op: opUnlock, Name: l.Name(), Known: isDone && r.err == nil, Err: ErrTimeLimit}
	}
	if !isDone {
		return &Error{Op: opUnlock, Name: l.Name(), Err: contextError(ctx)}
	}
	if errors.Is(r.err, ErrSessionExpired) {
		l.session.awaitLossReport(ctx)
	}
	c.waitForReleases(ctx, earlier) // this release has its result even if ctx ends
	return r.err
}

// unlock ends the hold and starts l.release, unless it has done so before.
func (l *Lock) unlock() {
	var record bool
	l.startRelease.Do(func() { record = l.endAndRelease() })
	if l.isKept.Load() && l.isKept.Swap(false) {
		l.leaveWork()
	}
	if record && l.isRecorded() {
		// The exporter runs after the release is sent, so that it cannot keep the lock unavailable.
		l.session.c.telemetry.recordHold(l, ErrReleased, time.Now())
	}
}

// discard releases a lock that the caller has not received. The next holder then receives the same
// previous hold as l.
func (l *Lock) discard() {
	l.mu.Lock()
	l.unused = true
	l.mu.Unlock()
	l.unlock()
}

// endAndRelease implements unlock. If the result is true, the hold had not ended before, and the
// caller must record it.
func (l *Lock) endAndRelease() (first bool) {
	r := &l.release
	r.lock, r.inBackground = l, l.req.inBackground && !l.isReentered.Load()
	l.mu.Lock()
	l.unlocked = true
	l.mu.Unlock()
	if l.limit != nil {
		l.limit.remove(l)
	}
	err := l.Err()
	first = l.endUnrecorded(ErrReleased)
	switch {
	case errors.Is(err, ErrReleased): // the session is closing
		r.isDeferred = true
		r.finish(nil)
	case errors.Is(err, ErrTimeLimit): // the cluster still has the hold
		r.inBackground = false
		l.sendRelease(r)
	case err != nil:
		r.fail(&Error{Known: true, Err: err})
		if errors.Is(err, ErrBroken) { // free the lock before the grace period ends
			l.sendRelease(&release{lock: l})
		}
	default:
		if r.inBackground {
			l.session.c.releases.add(&r.done)
		}
		l.sendRelease(r)
	}
	return first
}

// sendRelease releases a hold that has ended locally, and reports the result to r.
func (l *Lock) sendRelease(r *release) {
	now, ok := l.session.driver.beginStep()
	if !ok {
		r.finish(nil) // closing the session released the lock
		return
	}
	l.session.driver.startRelease(now, r)
	l.session.driver.endStep(now)
}

// startRelease submits r to the core.
func (d *driver) startRelease(now time.Duration, r *release) {
	l := r.lock
	if d.holds[l.acquireCall.id] != l {
		r.fail(&Error{Known: true, Err: ErrLockLost})
		return
	}
	d.removeHold(l)
	l.acquireCall.releaseOptions = optionList(l.releaseOptions())
	id, err := d.core.Release(now, l.acquireCall.id)
	if err != nil { // the core has already detected the loss of the session
		r.fail(&Error{Known: true, Err: ErrSessionExpired})
		return
	}
	d.releases[id] = r
}

// handleReleased delivers the result of a release.
func (d *driver) handleReleased(r *release, e clientcore.Finished) {
	delete(d.releases, e.Call)
	switch {
	case e.Code == clientcore.Done, e.Code == clientcore.SessionLost && d.isClosing():
		r.lock.isConfirmed.Store(e.Code == clientcore.Done)
		r.finish(nil) // closing the session also completes a release
		return
	case e.Code == clientcore.SessionLost:
		// The lock may stay unavailable until the session expires in the cluster.
		r.fail(&Error{Err: ErrSessionExpired})
	default:
		r.fail(callError(e.Code, e.Body))
	}
	if r.inBackground {
		d.c.log.post(func(log *slog.Logger) { log.WarnContext(d.s.ctx, "background release failed", "error", r.err) })
	}
}
