package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// An Outcome is how the work under a hold ended.
//
// The values are [OutcomeUnknown], [OutcomeSucceeded], [OutcomeFailed] and [OutcomeInterrupted].
// The method Unfinished reports whether the work failed or was interrupted.
type Outcome = locktypes.Outcome

// Outcomes.
const (
	OutcomeUnknown     = locktypes.NoOutcome   // the holder reported none, or no record remains
	OutcomeSucceeded   = locktypes.Succeeded   // the work was completed
	OutcomeFailed      = locktypes.Failed      // the work ended with an error
	OutcomeInterrupted = locktypes.Interrupted // the work was stopped, or its holder lost the lock
)

// A Result is a holder's report on its work. The fields are:
//
//	Outcome     Outcome  how the work ended
//	HasExitCode bool     the holder reported an exit code
//	ExitCode    uint32   exit code of the work, if HasExitCode is set
//	Message     string   optional text of at most MaxMessageLen bytes
//
// The history records all fields. The next holder receives all but Message.
type Result = locktypes.WorkResult

// MaxMessageLen is the length in bytes to which Result.Message is truncated, which is 256.
const MaxMessageLen = locktypes.MaxMessageLen

const opSetResult = "set result of"

// ResultOf returns the result of work that returned err. The work was interrupted if err matches
// [context.Canceled], [ErrLockLost], [ErrYielded] or [ErrMoved], and failed after any other error.
// An error with an ExitCode method, such as that of package os/exec, supplies the exit code. The
// result never contains the text of err.
func ResultOf(err error) Result {
	if err == nil {
		return Result{Outcome: OutcomeSucceeded}
	}
	r := Result{Outcome: OutcomeFailed}
	if isInterruption(err) {
		r.Outcome = OutcomeInterrupted
	}
	type exitError interface {
		error
		ExitCode() int
	}
	if e, ok := errors.AsType[exitError](err); ok && e.ExitCode() >= 0 && int64(e.ExitCode()) <= math.MaxUint32 {
		r.ExitCode, r.HasExitCode = uint32(e.ExitCode()), true
	}
	return r
}

func isInterruption(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, ErrLockLost) || errors.Is(err, ErrYielded) ||
		errors.Is(err, ErrMoved) || errors.Is(err, errShuttingDown)
}

// fitResult returns r in the form that the cluster accepts.
func fitResult(name string, r Result) (Result, error) {
	if r.Outcome == OutcomeUnknown || r.Outcome > OutcomeInterrupted {
		err := fmt.Errorf("%w: the outcome must be succeeded, failed or interrupted", ErrInvalid)
		return r, &Error{Code: uint16(wire.Invalid), Op: opSetResult, Name: name, Known: true, Err: err}
	}
	r.HasExitCode, r.Message = r.HasExitCode || r.ExitCode != 0, locktypes.FitText(r.Message, MaxMessageLen)
	return r, nil
}

// SetResult sets the result that [Lock.Unlock] reports. It does not contact the cluster. Under
// [Client.WithLock], it takes precedence over the function's error, unless the lock is lost. If a
// lock was re-entered, only the last Unlock reports a result. With [Every], a success counts as an
// interruption if the lock's context has already ended.
//
// SetResult returns [ErrInvalid] if r has no outcome.
func (l *Lock) SetResult(r Result) error {
	r, err := fitResult(l.Name(), r)
	if err != nil {
		return err
	}
	isValid := l.Err() == nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storeResultLocked(r, isValid)
	return nil
}

// setWorkResult sets the result of a function that ran under l, unless the function has set one.
// The work counts as interrupted if the hold ended before the function returned.
func (l *Lock) setWorkResult(r Result, isLost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.result.Outcome == OutcomeUnknown {
		l.storeResultLocked(r, !isLost)
	}
	if isLost {
		l.result.Outcome, l.success = OutcomeInterrupted, noSuccess
	}
}

// Forfeit is like [Lock.Unlock], but the hold ends as [EndExpired] and its lock-delay applies. Call
// it after stopping unfinished work because [Lock.ValidUntil] was near.
func (l *Lock) Forfeit(ctx context.Context) error {
	l.mu.Lock()
	l.forfeited = true
	l.mu.Unlock()
	return l.Unlock(ctx)
}

// releaseOptions returns the options for the release of l.
func (l *Lock) releaseOptions() locktypes.Options {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := locktypes.Options{Result: l.result, Lost: l.forfeited, Unused: l.unused}
	if l.isOverLimit.Load() && !l.unused {
		o.Result, o.Lost = l.limit.result(), true
	}
	if span := l.span.Load(); span != nil {
		o.HoldSpan = span.encoded
	}
	return o
}

// hasResult reports whether a release of l carries information that the end of its session lacks.
func (l *Lock) hasResult() bool {
	o := l.releaseOptions()
	return o.Result.Outcome != OutcomeUnknown || o.Lost || o.Unused
}

// succeededOptions is the most common option list. It must not be modified.
var succeededOptions = slices.Collect((&locktypes.Options{Result: Result{Outcome: OutcomeSucceeded}}).All)

// optionList returns o in the form of the protocol.
func optionList(o locktypes.Options) (list []wire.Option) {
	if o.Result == (Result{Outcome: OutcomeSucceeded}) && !o.Lost && !o.Unused && o.HoldSpan == nil {
		return succeededOptions
	}
	for option := range o.All {
		list = append(list, option)
	}
	return list
}

// PreviousResult returns the result of the work under the preceding hold; see [Lock.Previous]. If
// its Outcome is [OutcomeFailed] or [OutcomeInterrupted], that work may be incomplete. A hold that
// was lost before its holder reported a result counts as interrupted.
func (l *Lock) PreviousResult() Result { return l.previousResult.After(l.previous.How) }

// PreviousResult is like [Lock.PreviousResult].
func (l *Lease) PreviousResult() Result { return l.previousResult.After(l.previous.How) }

// SetResult sets the result that [Lease.Release] and [Lease.ReleaseAfter] report through this
// handle. See [Lock.SetResult].
func (l *Lease) SetResult(r Result) error {
	r, err := fitResult(l.ref.Name, r)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.result = r
	return nil
}
