package client

import (
	"context"
	"errors"
	"slices"
)

// Error classes. Every error of a lock, lease or election call matches exactly one of them with
// [errors.Is]. The exceptions are the caller's own cancellation and the errors of its work.
var (
	// ErrNotAcquired indicates that the lock is busy. It is returned to TryLock, and when MaxWait,
	// Timeout or the context's deadline passes while the request is in the lock's queue.
	ErrNotAcquired = errors.New("not acquired: the lock is in use")

	// ErrLockLost indicates that a hold has ended, for example because it expired or was revoked.
	ErrLockLost = errors.New("lock lost")

	// ErrUnavailable indicates that the cluster or the client could not serve the request, or not
	// in time. The lock may be free, and a later attempt can succeed.
	ErrUnavailable = errors.New("no node responded")

	// ErrInvalid indicates that the request cannot succeed without a change to the program or its
	// configuration, for example because an argument is malformed.
	ErrInvalid = errors.New("invalid")
)

// errorClasses is in order of precedence, for an error that has several causes.
var errorClasses = []error{ErrLockLost, ErrUnavailable, ErrInvalid, ErrNotAcquired}

// A subError is a special case of a more general error, whose text it replaces.
type subError struct {
	general error
	text    string
}

func newSubError(general error, text string) error { return &subError{general, text} }

func (e *subError) Error() string { return e.text }
func (e *subError) Unwrap() error { return e.general }

// A classifiedError matches class, and everything that err matches except for other classes.
type classifiedError struct{ class, err error }

func (e *classifiedError) Error() string      { return e.err.Error() }
func (e *classifiedError) As(target any) bool { return errors.As(e.err, target) }

func (e *classifiedError) Is(target error) bool {
	return target == e.class || (!slices.Contains(errorClasses, target) && errors.Is(e.err, target))
}

// withOneClass returns err in a form that matches at most one class.
func withOneClass(err error) error {
	matches := func(class error) bool { return errors.Is(err, class) }
	switch i := slices.IndexFunc(errorClasses, matches); {
	case i < 0 && matches(context.DeadlineExceeded):
		return &classifiedError{ErrUnavailable, err}
	case i >= 0 && slices.ContainsFunc(errorClasses[i+1:], matches):
		return &classifiedError{errorClasses[i], err}
	}
	return err
}

// contextError is like context.Cause, but the result also matches DeadlineExceeded if a deadline
// with the caller's own cause has passed.
func contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	if err := ctx.Err(); cause != nil && errors.Is(err, context.DeadlineExceeded) && !errors.Is(cause, err) {
		return wrapBoth(cause, err)
	}
	return cause
}
