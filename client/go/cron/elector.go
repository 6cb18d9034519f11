package cron

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// runsSuffix is appended to the election's name to form the name of the lock that records recent
// runs. Each run leaves a shared hold on that lock for the minimum hold time.
const runsSuffix = "/runs"

// An Elector selects one replica to run all jobs. It implements gocron.Elector and is safe for
// concurrent use.
//
// The first replica with a job to run becomes the leader. It remains the leader until it is closed
// or loses its lock.
type Elector struct {
	settings
	name string

	electing   chan struct{} // semaphore that serializes elections
	closed     atomic.Bool
	leadership atomic.Pointer[client.Lock] // nil on a follower

	jobs     context.Context     // canceled when Close asks the running jobs to stop
	stopJobs *context.CancelFunc // a pointer, so that the type is comparable
}

// NewElector returns an Elector that uses c. It uses two locks: name and name + "/runs".
//
// No other replica becomes the leader until atLeast after the start of the most recent run. This
// prevents a new leader with a slow clock from repeating that run. Jobs that are due in that period
// are skipped, so choose a short duration that is more than twice the clock skew between the
// replicas. If atLeast is 0, another replica can take over immediately.
func NewElector(c *client.Client, name string, atLeast time.Duration, opts ...Option) (*Elector, error) {
	s, err := newSettings(c, atLeast, opts)
	if err != nil {
		return nil, err
	}
	if s.job != (jobSettings{}) {
		return nil, fmt.Errorf("cron: %w option: RetryFailed, Wait, AtMost and ExpectEvery require a Locker",
			client.ErrInvalid)
	}
	if limit := locktypes.MaxNameLen - len(runsSuffix); name == "" || len(name) > limit {
		return nil, fmt.Errorf("cron: %w election name of %d bytes: want 1 to %d", client.ErrInvalid, len(name), limit)
	}
	e := &Elector{settings: s, name: name, electing: make(chan struct{}, 1)}
	e.stopJobs = new(context.CancelFunc)
	e.jobs, *e.stopJobs = context.WithCancel(context.Background()) //nolint:forbidigo // Close ends it
	return e, nil
}

// IsLeader returns nil if this replica may start a run. If there is no leader, it first tries to
// become the leader. The error matches [client.ErrNotAcquired] if another replica is the leader or
// has started a run within the minimum hold time, and [client.ErrUnavailable] if the cluster did
// not respond in time.
func (e *Elector) IsLeader(ctx context.Context) error {
	err := e.admit(ctx, e.name, func(ctx context.Context) error {
		leadership, err := e.elect(ctx)
		if err != nil {
			return err
		}
		if work.FromContext(leadership.Context()).IsDraining() {
			return e.closedError()
		}
		if e.atLeast > 0 {
			if err := e.touchRuns(ctx, client.Shared(), client.AtLeast(e.atLeast)); err != nil {
				return err
			}
		}
		return leadership.Err()
	})
	e.logAdmitError(ctx, e.name, err)
	return err
}

// elect returns the leadership, acquiring it if necessary.
func (e *Elector) elect(ctx context.Context) (*client.Lock, error) {
	// A logger can block, so errors are logged after the semaphore is released.
	releaseErrs := make(map[*client.Lock]error)
	defer func() {
		for l, err := range releaseErrs {
			e.logReleaseError(ctx, l, err)
		}
	}()
	select {
	case e.electing <- struct{}{}:
		defer func() { <-e.electing }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if e.closed.Load() {
		return nil, e.closedError()
	}
	if l := e.leadership.Load(); l != nil {
		if l.Err() == nil {
			return l, nil
		}
		e.leadership.Store(nil)
		releaseErrs[l] = release(ctx, l)
	}
	l, err := e.client.TryLock(ctx, e.name)
	if err != nil {
		return nil, err
	}
	// An exclusive request succeeds only after the holds of all recent runs have ended.
	if err := e.touchRuns(ctx); err != nil {
		releaseErrs[l] = release(ctx, l)
		return nil, err
	}
	work.FromContext(l.Context()).MarkStanding()
	e.leadership.Store(l)
	if e.closed.Load() { // Close may have run before the store
		e.leadership.Store(nil)
		releaseErrs[l] = release(ctx, l)
		return nil, e.closedError()
	}
	return l, nil
}

func (e *Elector) closedError() error {
	return fmt.Errorf("cron: elector %q: %w", e.name, client.ErrClosed)
}

// touchRuns acquires and immediately releases the lock that records recent runs.
func (e *Elector) touchRuns(ctx context.Context, opts ...client.Option) error {
	l, err := e.client.TryLock(ctx, e.name+runsSuffix, opts...)
	if err != nil {
		return err
	}
	return l.Unlock(ctx)
}

// Context returns a copy of ctx that is also canceled when the leadership ends. If the leadership
// was lost, the cause matches [client.ErrLockLost]. [client.TokenFrom] returns the fencing token
// from the new context. The caller must call the cancel function when the job ends, because
// closing the Elector or its client waits for that call.
//
// If this replica is not the leader, the returned context is canceled with [ErrNoLock].
func (e *Elector) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	l := e.leadership.Load()
	if l == nil {
		return newJobContext(ctx, nil)
	}
	running := work.FromContext(l.Context())
	mayStart := running.Begin()
	ctx, stop := context.WithCancelCause(ctx)
	if !mayStart || e.closed.Load() { // Shutdown or Close may not have seen this job
		stop(client.ErrReleased)
	}
	forget := context.AfterFunc(e.jobs, func() { stop(client.ErrReleased) })
	ctx, cancel := newJobContext(ctx, l)
	return ctx, sync.OnceFunc(func() {
		forget()
		cancel()
		stop(context.Canceled)
		running.End()
	})
}

// Close resigns, and makes later calls to IsLeader fail with [client.ErrClosed]. Closing the
// client also resigns, and [client.Client.Shutdown] first lets the jobs finish that have called
// [Elector.Context].
//
// Close first cancels the contexts from [Elector.Context]. It resigns when their jobs have ended,
// or at the current validity deadline of the leadership. If ctx is canceled first, Close returns an
// error and continues in the background. A job that calls Close should pass its own context, which
// makes Close resign immediately.
func (e *Elector) Close(ctx context.Context) error {
	e.closed.Store(true)
	l := e.leadership.Swap(nil)
	if l == nil {
		return nil
	}
	running := work.FromContext(l.Context())
	jobsEnded := running.Counter().Pending()
	if jobsEnded == nil || work.FromContext(ctx) == running {
		return l.Unlock(ctx)
	}
	(*e.stopJobs)()
	resigned := make(chan error, 1)
	go func() {
		select {
		case <-jobsEnded:
		case <-time.After(time.Until(l.ValidUntil())):
		}
		resigned <- release(ctx, l)
	}()
	select {
	case err := <-resigned:
		return err
	case <-ctx.Done():
		return fmt.Errorf("cron: close elector %q: %w", e.name, context.Cause(ctx))
	}
}
