package cron

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/client/go"
)

// ErrNoLock is the cause of the canceled context that [Locker.Context] and [Elector.Context] return
// if the job has no lock.
var ErrNoLock = errors.New("the job has no lock")

// admit calls acquire to decide whether a run may start. It enforces the timeout.
//
// The context of acquire carries none of the job's values. A lock's context inherits those values,
// and jobContext relies on it to carry only the hold.
func (s *settings) admit(job context.Context, name string, acquire func(context.Context) error) error {
	if job.Err() != nil {
		return context.Cause(job)
	}
	start, limit := time.Now(), s.job.wait+s.timeout
	late := fmt.Errorf("cron: acquire %q: %w within %v", name, client.ErrUnavailable, limit)
	ctx, cancel := context.WithTimeoutCause(context.Background(), limit, late) //nolint:forbidigo // see above
	defer cancel()
	if deadline, ok := job.Deadline(); ok {
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, deadline)
		defer stop()
	}
	defer context.AfterFunc(job, func() {
		if errors.Is(job.Err(), context.Canceled) {
			cancel()
		}
	})()
	err := acquire(ctx)
	// If the process was paused, the response can arrive before the overdue timer fires.
	if err != nil || time.Since(start) <= max(s.timeout, s.job.wait) {
		return err
	}
	if s.job.wait > 0 {
		return fmt.Errorf("cron: acquire %q within %v: %w", name, s.job.wait, client.ErrNotAcquired)
	}
	return late
}

// logAdmitError logs an error that does not indicate an ordinary skip or a scheduler shutdown. A
// logger can block, so callers first release their locks.
func (s *settings) logAdmitError(job context.Context, name string, err error) {
	if s.job.wait > 0 && errors.Is(err, client.ErrClosed) {
		return
	}
	isSkip := errors.Is(err, client.ErrNotAcquired) && !errors.Is(err, client.ErrMissed)
	if err != nil && !isSkip && job.Err() == nil {
		s.log.ErrorContext(job, "lockd: scheduled job did not start", "lock", name, "error", err)
	}
}

// earlierRunError returns the error for a run that would overlap with an overdue one.
func earlierRunError(name string) error {
	return fmt.Errorf("cron: acquire %q: %w: an earlier run in this process has not returned", name, client.ErrMissed)
}

// holdError returns nil if l is still held. Before a run starts, only Close can have released it.
func holdError(l *client.Lock) error {
	err := l.Err()
	if errors.Is(err, client.ErrReleased) {
		return fmt.Errorf("cron: acquire %q: %w", l.Name(), client.ErrClosed)
	}
	return err
}

// release unlocks l, even if ctx is canceled. Older versions of gocron pass a canceled context
// during shutdown.
func release(ctx context.Context, l *client.Lock) error {
	deadline := time.Now().Add(client.DefaultRequestTimeout)
	if own, ok := ctx.Deadline(); ok && own.Before(deadline) {
		deadline = own
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	return l.Unlock(ctx)
}

// logReleaseError logs the result of release, because gocron discards it.
func (s *settings) logReleaseError(ctx context.Context, l *client.Lock, err error) {
	switch {
	case errors.Is(err, client.ErrLockLost):
		s.log.ErrorContext(ctx, "lockd: scheduler lost its lock", "lock", l.Name(), "error", err)
	case err != nil:
		s.log.WarnContext(ctx, "lockd: releasing a lock in the background", "lock", l.Name(), "error", err)
	}
}

// A jobContext is a job's context that is also canceled when a lock ends.
type jobContext struct {
	context.Context
	cancel context.CancelCauseFunc
	lock   *client.Lock
	hold   context.Context // supplies the fencing token
}

// newJobContext ties ctx to l. If l is nil, the returned context is canceled with ErrNoLock.
func newJobContext(ctx context.Context, l *client.Lock) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if l == nil {
		cancel(ErrNoLock)
		return ctx, func() {}
	}
	if err := l.Err(); err != nil {
		cancel(err) // AfterFunc would leave Done open for a moment
	}
	stop := context.AfterFunc(l.Context(), func() { cancel(l.Err()) })
	return &jobContext{Context: ctx, cancel: cancel, lock: l, hold: context.WithoutCancel(l.Context())}, func() {
		stop()
		cancel(context.Canceled)
	}
}

// Err implements context.Context. It checks the lock's validity deadline on every call.
func (c *jobContext) Err() error {
	if err := c.lock.Err(); err != nil {
		c.cancel(err)
	}
	return c.Context.Err()
}

// Value implements context.Context.
func (c *jobContext) Value(key any) any {
	if v := c.hold.Value(key); v != nil {
		return v
	}
	return c.Context.Value(key)
}
