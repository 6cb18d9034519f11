package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opClose = "close session"

	// stopTimeout is how long Shutdown waits for the work that it has interrupted, and how long Close
	// waits for goroutines after its context has ended. Twice this time plus lastAttemptTimeout is
	// the second by which Shutdown can exceed its deadline.
	stopTimeout = 250 * time.Millisecond
)

var errStillWorking = errors.New("work is still running under a lock, which is freed when the work or the process ends")

// Close closes all of the client's sessions, as [Session.Close] does, and then its connections.
// Leases that were returned to a caller are not released. All pending and later calls fail with
// [ErrClosed], except for the release of a lock.
//
// Close interrupts running work, but never frees a lock under it. Use [Client.Shutdown] to let work
// finish.
//
// Close also waits for the client's goroutines to exit, and thus for its calls to application code,
// such as a callback, a logger or an exporter. If one is still blocked after 5 seconds, or 250 ms
// after ctx is canceled, Close returns an error.
func (c *Client) Close(ctx context.Context) error {
	cl := newCloser(ctx)
	ctx, cancel := closeContext(ctx)
	defer cancel()
	return c.close(ctx, cl)
}

// Close cancels the contexts of the session's locks, and fails its pending requests with
// [ErrClosed]. It then waits at most one TTL for the functions of [Client.WithLock] and
// [Client.RunElection] and the jobs of package cron, except for one that has called Close. It does
// not wait for a lock from [Client.Lock], but logs a warning.
//
// A lock is freed when its function returns, when it is unlocked or when the process exits, and
// otherwise expires after the TTL. The session ends with its last lock.
//
// Close returns an error if ctx ends before the functions have returned and the cluster has
// confirmed the releases. If ctx has ended before the call, Close still tries for half a second.
func (s *Session) Close(ctx context.Context) error {
	cl := newCloser(ctx)
	ctx, cancel := closeContext(ctx)
	defer cancel()
	running := cl.interrupt(s)
	return cl.finish(ctx, s, running)
}

// closeContext returns the context that limits Close or Shutdown. The caller may pass the context of
// its own hold, so a cancellation by the client is ignored.
func closeContext(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, stopTimer := context.WithoutCancel(parent), context.CancelFunc(func() {})
	if deadline, ok := parent.Deadline(); ok {
		ctx, stopTimer = context.WithDeadline(ctx, deadline)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	forward := func() {
		if cause := context.Cause(parent); !errors.Is(cause, errShuttingDown) && !errors.Is(cause, ErrReleased) {
			cancel(cause)
		}
	}
	if parent.Err() != nil {
		forward()
	}
	stop := context.AfterFunc(parent, forward)
	return ctx, func() {
		stop()
		stopTimer()
	}
}

// A closer is the state of one call to Close or Shutdown.
type closer struct {
	caller     caller
	trace      wire.TraceContext
	isShutdown bool
}

func newCloser(ctx context.Context) *closer {
	return &closer{caller: currentCaller(ctx), trace: encodeTrace(ctx)}
}

// awaits reports whether cl waits for the work under l. Work that is itself closing the client
// neither waits for itself nor for other such work.
func (cl *closer) awaits(l *Lock) bool {
	if cl.caller.holds(l) {
		l.isClosing.Store(true)
		return false
	}
	return !cl.caller.isNested() || !l.isClosing.Load()
}

// lastAttempt returns the context for the requests that follow the wait for work. They get
// lastAttemptTimeout if that wait has used up ctx, or if a shutdown's drain nearly has.
func (cl *closer) lastAttempt(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, _ := ctx.Deadline()
	if ctx.Err() == nil && (!cl.isShutdown || time.Until(deadline) >= lastAttemptTimeout) {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(context.WithoutCancel(ctx), lastAttemptTimeout, context.Cause(ctx))
}

func (c *Client) close(ctx context.Context, cl *closer) error {
	c.advance(phaseStopping)
	sessions := c.openSessions()
	running := make([][]<-chan struct{}, len(sessions))
	for i, s := range sessions {
		running[i] = cl.interrupt(s)
	}
	errs := make([]error, len(sessions))
	var wg sync.WaitGroup
	for i, s := range sessions {
		wg.Go(func() { errs[i] = cl.finish(ctx, s, running[i]) })
	}
	cleanupCtx, cancel := cl.lastAttempt(ctx)
	defer cancel()
	wg.Wait()
	c.unclaimedLeases.close(c.releaseAbandoned)
	cleanupErr := c.waitForCleanups(cleanupCtx)
	c.advance(phaseClosed)
	return errors.Join(errors.Join(errs...), cleanupErr, c.waitForTasks(ctx))
}

func (c *Client) openSessions() []*Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.sessions))
}

// interrupt ends the holds and calls of s locally. It returns a channel for each lock whose work it
// must wait for.
func (cl *closer) interrupt(s *Session) (running []<-chan struct{}) {
	s.driver.step(func(d *driver, now time.Duration) {
		locks := d.openLocks()
		for _, l := range locks {
			if d.state == driverRunning && l.isHandle() {
				l.keepUntilUnlock()
			}
		}
		d.endHolds()
		d.instance.cancel(ErrReleased)
		for _, l := range locks {
			done := l.work.Pending()
			if done == nil || !cl.awaits(l) {
				continue
			}
			if s.c.hasReached(phaseStopping) {
				s.c.hasInterrupted.Store(true)
			}
			if cl.isShutdown || !l.isHandle() {
				running = append(running, done)
			}
		}
		d.closeTrace = cl.trace
		if d.isQuiet() {
			d.close(now)
		} else {
			d.failCalls(now)
		}
	})
	return running
}

// openLocks returns the locks that are not released, and the lost ones that still have work.
func (d *driver) openLocks() []*Lock {
	d.stopping = slices.DeleteFunc(d.stopping, func(l *Lock) bool { return !l.isWorking() })
	return slices.AppendSeq(slices.Clone(d.stopping), maps.Values(d.holds))
}

// isQuiet reports whether the session can be closed without waiting for work or for a release.
func (d *driver) isQuiet() bool {
	return len(d.releases) == 0 && d.c.releases.mark() == 0 &&
		!slices.ContainsFunc(d.openLocks(), func(l *Lock) bool { return l.isWorking() || l.hasResult() })
}

// finish waits for the running work, and then closes s in the cluster, or parks it if work remains.
func (cl *closer) finish(ctx context.Context, s *Session, running []<-chan struct{}) error {
	defer func() {
		s.stop(ErrReleased)
		<-s.ended
	}()
	workErr := cl.awaitWork(ctx, s, running)
	var working []*Lock
	var isConnected bool
	s.driver.step(func(d *driver, _ time.Duration) {
		working = slices.DeleteFunc(d.openLocks(), func(l *Lock) bool { return !l.isWorking() })
		isConnected = d.hasLink()
	})
	isWorking := len(working) > 0
	if isConnected || isWorking || cl.isShutdown {
		var cancel context.CancelFunc
		ctx, cancel = cl.lastAttempt(ctx)
		defer cancel()
	}
	if isWorking {
		s.closeWarning.Do(func() {
			warnOfHandles("closed with locks that are still held; they stay held until they are unlocked, "+
				"the process exits or the TTL passes", working, s.c.log.warn)
		})
		return firstError(workErr, s.park(ctx, workErr != nil))
	}
	return firstError(cl.closeInCluster(ctx, s), workErr)
}

// awaitWork waits until all channels are closed. Under Close, work gets one TTL to stop, as after
// any other loss.
func (cl *closer) awaitWork(ctx context.Context, s *Session, running []<-chan struct{}) error {
	limit := s.cfg.TTL
	if cl.isShutdown {
		ctx, limit = context.WithoutCancel(ctx), stopTimeout
	}
	timeout := time.After(limit)
	for _, done := range running {
		select {
		case <-done:
		case <-timeout:
			return &Error{Op: opClose, Known: true, Err: errStillWorking}
		case <-ctx.Done():
			return &Error{Op: opClose, Known: true, Err: wrapBoth(context.Cause(ctx), errStillWorking)}
		}
	}
	return nil
}

// closeInCluster closes a session without running work, and waits for the confirmation. A shutdown
// waits only briefly unless a lock depends on it.
func (cl *closer) closeInCluster(ctx context.Context, s *Session) error {
	expired := time.After(s.cfg.TTL)
	// A Close that overtook a release would discard its result, and the lock-delay of a forfeit.
	var reports []*release
	s.driver.step(func(d *driver, now time.Duration) {
		if s.c.wasShutDown() && len(d.holds)+len(d.releases) == 0 {
			expired = time.After(lastAttemptTimeout)
		}
		for _, l := range d.holdsInnermostFirst() {
			if l.hasResult() {
				d.startRelease(now, &release{lock: l})
			}
		}
		for _, r := range d.releases {
			if r.lock.hasResult() {
				reports = append(reports, r)
			}
		}
	})
	isConfirmed := isClosed(s.ended) || s.c.waitForReleases(ctx, s.c.releases.mark())
	for _, r := range reports {
		isConfirmed = isConfirmed && s.c.waiters.wait(ctx, &r.done)
	}
	if !isConfirmed {
		return &Error{Op: opClose, Known: true, Err: wrapBoth(context.Cause(ctx), errReleasePending)}
	}
	s.driver.step((*driver).close)
	select {
	case <-s.ended:
	case <-expired:
	case <-ctx.Done():
		if !isClosed(s.ended) {
			return &Error{Op: opClose, Err: context.Cause(ctx)}
		}
	}
	return nil
}

// holdsInnermostFirst returns the holds in the order of their release. Only the last release of a
// re-entered hold reports a result.
func (d *driver) holdsInnermostFirst() (locks []*Lock) {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(d.holds))) {
		locks = append(locks, d.holds[id])
	}
	return locks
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
