package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// ErrNotRecorded is returned after a run with [Every] has succeeded, if the cluster has not
// confirmed that. Another host may repeat the run. The error matches [ErrUnavailable].
var ErrNotRecorded = newSubError(ErrUnavailable, "the work is done but not recorded, and may run again")

const (
	// defaultReportTimeout limits the report of a success by WithLock, unless Timeout is set.
	defaultReportTimeout = 50 * time.Second

	// reportRetryDelay is the pause after a report that the cluster had no capacity for.
	reportRetryDelay = 250 * time.Millisecond
)

// A successState describes whether a run with a schedule has succeeded.
type successState uint8

const (
	noSuccess      successState = iota // the result is not a success, or the lock has no schedule
	successTooLate                     // the work had been told to stop, so it counts as interrupted
	successValid                       // the work succeeded under a valid hold
)

// storeResultLocked sets the result of l. The argument isValid is false if the hold had ended before.
func (l *Lock) storeResultLocked(r Result, isValid bool) {
	l.result = r
	switch {
	case l.unlocked, !l.req.hasSchedule:
	case r.Outcome != OutcomeSucceeded:
		l.success = noSuccess
	case isValid:
		l.success = successValid
	default:
		l.success, l.result.Outcome = successTooLate, OutcomeInterrupted
	}
}

func (l *Lock) successState() successState {
	if !l.req.hasSchedule {
		return noSuccess
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forfeited || l.isOverLimit.Load() {
		return noSuccess
	}
	return l.success
}

// confirmSuccess returns the result of Unlock for a run with a schedule. It reports the success again
// if the release has not recorded it.
func (l *Lock) confirmSuccess(ctx context.Context, releaseErr error) error {
	switch state := l.successState(); {
	case state == successTooLate && releaseErr == nil:
		return &Error{Op: opUnlock, Name: l.Name(), Known: true, Err: firstError(l.lossCause(), ErrClosed)}
	case state != successValid:
		return releaseErr
	case l.isConfirmed.Load():
		return nil
	}
	if err := l.reportSuccess(ctx); err != nil {
		cause := &classifiedError{ErrUnavailable, wrapBoth(ErrNotRecorded, asError(err).Err)}
		return &Error{Op: opUnlock, Name: l.Name(), Err: cause}
	}
	l.isConfirmed.Store(true)
	return nil
}

// reportSuccess records the success of l without its hold.
func (l *Lock) reportSuccess(ctx context.Context) error {
	s, job := l.session, l.req.job
	if s.unusable.Load() {
		s = s.c.Session()
	}
	options := locktypes.Options{Every: job.Every, StartedAt: job.StartedAt, Completed: l.token}
	for {
		req := &acquireRequest{op: opUnlock, session: s, msg: wire.Acquire{
			Trace: encodeTrace(ctx), Names: l.req.msg.Names, Mode: ModeExclusive, Owner: s.lastOwner.Add(1),
			Options: slices.Collect(options.All),
		}}
		call := newAcquireCall(req)
		err := s.doAfter(ctx, 0, call, req.coreOp(call)).err
		if errors.Is(err, ErrSkipped) {
			return nil
		}
		if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
			return err
		}
		sleep(ctx, reportRetryDelay)
	}
}

// releaseTimeout returns how long WithLock waits for the release of l.
func (l *Lock) releaseTimeout() time.Duration {
	if l.successState() != successValid {
		return l.session.c.cfg.RequestTimeout
	}
	return cmp.Or(l.reportTimeout, l.req.timeout, defaultReportTimeout)
}
