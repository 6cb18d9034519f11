package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// DefaultShutdownTimeout is how long [Client.Shutdown] waits if its context has no deadline. It is
// below the 30 seconds after which Kubernetes kills a container by default.
const DefaultShutdownTimeout = 25 * time.Second

const (
	opShutdown = "shut down client"

	// stopTimeout is how long Shutdown waits for the work that it has interrupted.
	stopTimeout = 400 * time.Millisecond

	// shutdownExitTimeout is the part of Shutdown's last second that remains for goroutines to exit.
	shutdownExitTimeout = time.Second - stopTimeout - lastAttemptTimeout

	// handleWarningDelay is how long Shutdown waits for Unlock before it names the locks.
	handleWarningDelay = 2 * time.Second

	// idleCloseTimeout is how long Shutdown waits for the end of a session that has no locks.
	idleCloseTimeout = time.Second

	// maxPollInterval limits the pause between the checks of pollUntil.
	maxPollInterval = 20 * time.Millisecond
)

var (
	errShuttingDown = fmt.Errorf("%w: shutting down", ErrClosed)
	errNotDrained   = errors.New("work under a lock has not finished")
)

// Shutdown lets running work finish and then closes the client. It returns nil if all locks were
// released in time.
//
// New and queued requests for locks and leases fail with [ErrClosed], unless they are nested in a
// hold: made with its context, with [Parent], or by the goroutine that runs its function. Other
// calls continue to work. A leader's context is canceled, but its hold stays valid.
//
// Shutdown then waits until every lock is unlocked or ctx ends, or for [DefaultShutdownTimeout] if
// ctx has no deadline. It does not wait for leases, or for a lock in which the call is nested.
//
// If locks remain, Shutdown cancels their contexts and returns an error within a second. Each of
// them is freed when it is unlocked or the process exits, and otherwise expires.
//
// Shutdown may be called more than once, and concurrently. [Client.Close] ends its wait.
func (c *Client) Shutdown(ctx context.Context) error {
	cl := newCloser(ctx)
	cl.isShutdown, cl.alreadyDone = true, false
	ctx, cancel := drainContext(ctx)
	defer cancel()
	c.startDraining(errShuttingDown)
	for _, s := range c.openSessions() {
		s.driver.step(func(d *driver, _ time.Duration) {
			for _, call := range d.calls {
				call.done.nudge()
			}
		})
	}
	start, hasWarned := time.Now(), false
	pollUntil(ctx, func() bool {
		if c.callsCtx.Err() != nil {
			return true
		}
		locks, isDrained := c.drain(cl)
		if !hasWarned && time.Since(start) >= handleWarningDelay {
			hasWarned = c.warnOfHandles(locks)
		}
		return isDrained
	})
	closeCtx, cancelClose := linger(ctx, stopTimeout+lastAttemptTimeout)
	defer cancelClose()
	err := c.close(closeCtx, cl)
	if c.hasInterrupted.Load() {
		cause := firstError(context.Cause(ctx), ErrClosed)
		return &Error{Op: opShutdown, Known: true, Err: wrapBoth(cause, errNotDrained)}
	}
	return err
}

// drainContext returns the context that limits the wait of Shutdown. The caller may pass the
// context of its own hold, so a cancellation by Shutdown itself is ignored.
func drainContext(parent context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := parent.Deadline()
	if !ok {
		deadline = time.Now().Add(DefaultShutdownTimeout)
	}
	ctx, stopTimer := context.WithDeadline(context.WithoutCancel(parent), deadline)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(parent, func() {
		if cause := context.Cause(parent); !errors.Is(cause, errShuttingDown) && !errors.Is(cause, ErrReleased) {
			cancel(cause)
		}
	})
	return ctx, func() {
		stop()
		stopTimer()
	}
}

// drain releases the locks that are held only for future jobs. It returns the locks that cl awaits,
// and reports whether no lock or request for one remains.
func (c *Client) drain(cl *closer) (locks []*Lock, isDrained bool) {
	isDrained = true
	for _, s := range c.openSessions() {
		s.driver.step(func(d *driver, _ time.Duration) {
			locks = append(locks, d.openLocks()...)
			for _, call := range d.calls {
				isDrained = isDrained && (call.acquire == nil || call.finished)
			}
		})
	}
	locks = slices.DeleteFunc(locks, func(l *Lock) bool { return !cl.awaits(l) })
	for _, l := range locks {
		if l.isStanding.Load() && l.work.SealIfIdle() {
			c.spawn(func(context.Context) { l.unlock() }) // an exporter can block
		}
	}
	return locks, isDrained && len(locks) == 0
}

// warnOfHandles logs the names of the handles among locks, and reports whether there are any.
func (c *Client) warnOfHandles(locks []*Lock) bool {
	var names []string
	for _, l := range locks {
		if l.isHandle() {
			names = append(names, l.Name())
		}
	}
	if len(names) > 0 {
		c.log.warnRarely("shutdown is waiting for locks that are not released", lockAttributes(names)...)
	}
	return len(names) > 0
}

// cancelOnShutdown derives the context of the leader l, which Shutdown cancels without ending the
// hold. The jobs of a cron leader end by themselves, so they are not signaled.
func (l *Lock) cancelOnShutdown(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	signal := func() {
		if l.req.hasFunction || l.isHandle() {
			cancel(errShuttingDown)
		}
	}
	draining := l.session.c.draining
	if draining.Err() != nil {
		signal()
		return ctx
	}
	stop := context.AfterFunc(draining, signal)
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// checkAdmission returns an error if Shutdown was called and running work does not need req. It
// must run on the goroutine that made the request.
func (c *Client) checkAdmission(ctx context.Context, req *acquireRequest) error {
	if c.draining.Err() == nil {
		return nil
	}
	if req.op == opCampaign {
		return errShuttingDown
	}
	if req.msg.Parent != 0 || currentCaller(ctx).isNested() {
		return nil
	}
	return errShuttingDown
}

// pollUntil blocks until isDone returns true or ctx ends. Polling keeps the cost of closing away
// from the path of every lock and unlock.
func pollUntil(ctx context.Context, isDone func() bool) {
	for pause := time.Millisecond; !isDone() && ctx.Err() == nil; pause = min(2*pause, maxPollInterval) {
		sleep(ctx, pause)
	}
}

// linger returns a context that ends d after parent has ended, with the same cause.
func linger(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		sleep(ctx, d)
		cancel(context.Cause(parent))
	})
	return ctx, func() {
		stop()
		cancel(context.Canceled)
	}
}
