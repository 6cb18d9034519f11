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

	// handleWarningDelay is how long Shutdown waits for Unlock before it names the locks.
	handleWarningDelay = 2 * time.Second

	// maxNamesInWarning limits the locks that a warning names.
	maxNamesInWarning = 5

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
// calls continue to work. The context of a leader or a shard is canceled, but its hold stays valid.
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
	cl.isShutdown = true
	ctx, cancel := closeContext(ctx)
	defer cancel()
	if _, ok := ctx.Deadline(); !ok {
		ctx, cancel = context.WithTimeout(ctx, DefaultShutdownTimeout)
		defer cancel()
	}
	c.advance(phaseDraining)
	for _, s := range c.openSessions() {
		s.driver.step(func(d *driver, _ time.Duration) {
			for _, call := range d.calls {
				call.done.nudge()
			}
		})
	}
	start, hasWarned := time.Now(), false
	pollUntil(ctx, func() bool {
		if c.hasReached(phaseStopping) {
			return true
		}
		locks, isDrained := c.drain(cl)
		if !hasWarned && time.Since(start) >= handleWarningDelay {
			hasWarned = warnOfHandles("shutdown is waiting for locks that are not released", locks, c.log.warnRarely)
		}
		return isDrained
	})
	err := c.close(ctx, cl)
	if c.hasInterrupted.Load() {
		cause := firstError(context.Cause(ctx), ErrClosed)
		return &Error{Op: opShutdown, Known: true, Err: wrapBoth(cause, errNotDrained)}
	}
	return err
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
func warnOfHandles(message string, locks []*Lock, warn func(string, ...any)) bool {
	var names []string
	for _, l := range locks {
		if l.isHandle() {
			names = append(names, l.Name())
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		warn(message, "count", len(names), "locks", names[:min(len(names), maxNamesInWarning)])
	}
	return len(names) > 0
}

// cancelOnShutdown derives the context of the leader l, which Shutdown cancels without ending the
// hold. The jobs of a cron leader end by themselves, so they are not signaled.
func (l *Lock) cancelOnShutdown(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	signal := func() {
		if l.session.c.wasShutDown() && (l.req.hasFunction || l.isHandle()) {
			cancel(errShuttingDown)
		}
	}
	draining := l.session.c.until(phaseDraining)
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
	if !c.hasReached(phaseDraining) || !c.wasShutDown() {
		return nil
	}
	if req.isStandingRole() {
		return errShuttingDown
	}
	if req.op == opUnlock || req.msg.Parent != 0 || currentCaller(ctx).isNested() {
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
