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

	// lastAttemptTimeout limits a release or a close whose context has already ended. The process
	// usually exits next, so the request cannot be left to a background goroutine.
	lastAttemptTimeout = 500 * time.Millisecond

	// maxNamesInWarning limits the locks that a warning names.
	maxNamesInWarning = 5
)

var errStillWorking = errors.New("work is still running under a lock, which is freed when the work or the process ends")

// Close closes all of the client's sessions, which releases their locks, and then closes its
// connections. Leases that were returned to a caller are not released. All pending and later calls
// fail with [ErrClosed], except that releases continue until the sessions are closed.
//
// Close interrupts running work; see [Session.Close]. It cannot wait for the work under a lock from
// [Client.Lock], so it logs a warning if it releases one. Use [Client.Shutdown] to let work finish.
//
// Close waits until the cluster confirms the releases or ctx is canceled, and returns an error if
// they were not confirmed.
//
// Close also waits for the client's goroutines to exit, and thus for its calls to application code,
// such as a callback, a logger or an exporter. If one is still blocked after 5 seconds, or 250 ms
// after ctx is canceled, Close returns an error.
func (c *Client) Close(ctx context.Context) error { return c.close(ctx, newCloser(ctx)) }

// Close closes the session and releases its locks. It blocks until the cluster confirms the
// request. If ctx is canceled first, Close returns an error and the session expires after its TTL.
// If ctx has ended before the call, Close still tries for half a second.
//
// Close first cancels the contexts of the locks, and fails the session's pending requests with
// [ErrClosed]. It then waits at most one TTL for the functions of [Client.WithLock] and
// [Client.RunElection] and the jobs of package cron, except for one that has called Close.
//
// Close never frees a lock under such a function. The lock is freed when the function returns or
// the process exits, and otherwise expires. The session's other locks follow the last of them.
func (s *Session) Close(ctx context.Context) error {
	cl := newCloser(ctx)
	running := cl.interrupt(s)
	return cl.finish(ctx, s, running)
}

// A closer is the state of one call to Close or Shutdown.
type closer struct {
	caller           caller
	alreadyDone      bool // the context had ended before the holds were interrupted
	isShutdown       bool
	closedByShutdown bool // see Client.closedByShutdown

	trace wire.TraceContext
	freed []string // locks that are released although the application may still use them
}

func newCloser(ctx context.Context) *closer {
	return &closer{caller: currentCaller(ctx), alreadyDone: ctx.Err() != nil, trace: encodeTrace(ctx)}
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

func (c *Client) close(ctx context.Context, cl *closer) error {
	c.mu.Lock()
	if !c.closed {
		c.closed, c.closedByShutdown = true, cl.isShutdown
	}
	cl.closedByShutdown = c.closedByShutdown
	c.mu.Unlock()
	c.cancelCalls(ErrClosed)
	sessions := c.openSessions()
	running := make([][]<-chan struct{}, len(sessions))
	for i, s := range sessions {
		running[i] = cl.interrupt(s)
	}
	if len(cl.freed) > 0 {
		c.log.warn("Close is releasing locks that are still held; unlock them first, or use Shutdown to wait for them",
			lockAttributes(cl.freed)...)
	}
	errs := make([]error, len(sessions))
	var wg sync.WaitGroup
	for i, s := range sessions {
		wg.Go(func() { errs[i] = cl.finish(ctx, s, running[i]) })
	}
	wg.Wait()
	c.unclaimedLeases.close(c.releaseAbandoned)
	ctx, cancel := c.releaseContext(ctx, cl.alreadyDone)
	defer cancel()
	cleanupErr := c.waitForCleanups(ctx)
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.cancel(ErrClosed)
	grace := exitTimeout
	if cl.isShutdown {
		grace = shutdownExitTimeout
	}
	return errors.Join(errors.Join(errs...), cleanupErr, c.waitForTasks(ctx, grace))
}

// lockAttributes sorts names, and returns the log attributes that summarize them.
func lockAttributes(names []string) []any {
	slices.Sort(names)
	return []any{"count", len(names), "locks", names[:min(len(names), maxNamesInWarning)]}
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
			switch {
			case d.holdsEnded || !l.isHandle():
			case cl.closedByShutdown:
				l.keepUntilUnlock()
			case l.Err() == nil:
				cl.freed = append(cl.freed, l.Name())
			}
		}
		d.endHolds()
		d.instance.cancel(ErrReleased)
		for _, l := range locks {
			if done := l.work.Pending(); done != nil && cl.awaits(l) {
				running = append(running, done)
			}
		}
		if s.c.callsCtx.Err() != nil && len(running)+len(cl.freed) > 0 {
			s.c.hasInterrupted.Store(true)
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
	var isWorking, isConnected bool
	s.driver.step(func(d *driver, _ time.Duration) {
		isWorking, isConnected = slices.ContainsFunc(d.openLocks(), (*Lock).isWorking), d.hasLink()
	})
	hasEnded := cl.alreadyDone || (workErr != nil && ctx.Err() != nil)
	ctx, cancel := s.c.releaseContext(ctx, hasEnded && (isConnected || isWorking))
	defer cancel()
	if isWorking {
		s.park(ctx)
		return workErr
	}
	return firstError(cl.closeInCluster(ctx, s), workErr)
}

// awaitWork waits until all channels are closed. Under Close, work gets one TTL to stop, as after
// any other loss.
func (cl *closer) awaitWork(ctx context.Context, s *Session, running []<-chan struct{}) error {
	ctx, cancel := s.c.releaseContext(ctx, false)
	defer cancel()
	limit := s.cfg.TTL
	if cl.isShutdown {
		limit = stopTimeout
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
		if cl.closedByShutdown && len(d.holds)+len(d.releases) == 0 {
			expired = time.After(idleCloseTimeout)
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
