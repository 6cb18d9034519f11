package client

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// The errors of this package, to be compared with errors.Is. All but ErrStop come inside an *Error, or as the cause of a context.
var (
	ErrNotAcquired     = errors.New("not acquired: others hold the lock") // TryLock, MaxWait
	ErrLockLost        = errors.New("the lock is lost")                   // the hold expired or was revoked
	ErrReleased        = errors.New("released")                           // this program released the hold
	ErrNotHeld         = errors.New("no such hold (any more)")            // the hold or lease no longer exists
	ErrAlreadyHeld     = errors.New("already held by an enclosing lock")  // also if the lease ID is in use
	ErrWrongKind       = errors.New("the lock is in use with another kind or number of slots")
	ErrNotFound        = errors.New("not found")
	ErrNoLeader        = errors.New("nobody leads")                         // Client.Leader
	ErrDeadlock        = errors.New("a deadlock: it would wait for itself") // comes in a *DeadlockError
	ErrUnavailable     = errors.New("no node answered")                     // the ctx ended before one did
	ErrOverloaded      = errors.New("the cluster is overloaded")
	ErrStateFull       = errors.New("the cluster's state is full") // its memory is used up; releases, renewals and reads go on
	ErrDiskFull        = errors.New("the cluster's disk is full")
	ErrInvalid         = errors.New("invalid") // a field of the request breaks a rule or a limit
	ErrVersion         = errors.New("no protocol version in common")
	ErrUnauthenticated = errors.New("the credential is missing or wrong")
	ErrForbidden       = errors.New("not allowed")
	ErrClosed          = errors.New("the client is closed")

	// ErrStop, returned by Callbacks.Lead, ends RunElection without an error.
	ErrStop = errors.New("stop the election")

	// ErrSessionExpired is ErrLockLost too.
	ErrSessionExpired error = lossError("the session expired")

	// ErrSessionEnded is the ErrSessionExpired of a lock whose session the cluster ended while it was
	// still valid by the local clock, for example after a restore from a backup.
	ErrSessionEnded = fmt.Errorf("%w in the cluster", ErrSessionExpired)

	// ErrUnsupported is ErrVersion too: a request of a later release than that of the node.
	ErrUnsupported error = laterError("the node runs a release that does not know this request")

	// ErrBroken is ErrLockLost too: an operator ended the hold, or its lease was taken over. A *BrokenError says who, and why.
	ErrBroken error = lossError("somebody else ended the hold")
)

// lossError is a reason why a lock is lost.
type lossError string

func (l lossError) Error() string { return "the lock is lost: " + string(l) }

// Is makes every reason an ErrLockLost.
func (l lossError) Is(target error) bool { return target == ErrLockLost }

// laterError is what an earlier release does not know.
type laterError string

func (e laterError) Error() string { return string(e) }

// Is makes it an ErrVersion.
func (e laterError) Is(target error) bool { return target == ErrVersion }

// Error says what failed, why, and whether its outcome is known.
type Error struct {
	Code       uint16        // of client/README.md, Codes; 0: the cluster did not say it
	Op         string        // what was asked for, such as "lock"
	Name       string        // of the lock, or empty
	Endpoint   string        // of the node that said it, if one did
	Known      bool          // true: it had no effect and will have none. False: nobody knows, or a part took effect
	RetryAfter time.Duration // what the cluster advises, 0 if nothing
	Err        error         // a sentinel, often with a text
}

// Error returns all of it in one line.
func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "lockd: %s", e.Op)
	if e.Name != "" {
		fmt.Fprintf(&b, " %q", e.Name)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	if e.Endpoint != "" {
		fmt.Fprintf(&b, " (told by %s)", e.Endpoint)
	}
	if !e.Known {
		b.WriteString("; the outcome is not known")
	}
	return b.String()
}

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Err }

// implying returns err, extended to match the sentinel also if it matches the sentinel when.
func implying(err, when, also error) error {
	if !errors.Is(err, when) || errors.Is(err, also) {
		return err
	}
	e := *asError(err)
	e.Err = joined(e.Err, also)
	return &e
}

// reason is the sentinel of a code.
func reason(code wire.Code) error {
	switch code {
	case wire.Held, wire.TimedOut:
		return ErrNotAcquired
	case wire.NotHeld, wire.Gone:
		return ErrNotHeld
	case wire.AlreadyHeld:
		return ErrAlreadyHeld
	case wire.WrongKind:
		return ErrWrongKind
	case wire.Deadlock:
		return ErrDeadlock
	case wire.BeingBroken:
		return ErrBroken
	case wire.SessionUnknown:
		return ErrSessionExpired
	case wire.Invalid, wire.Malformed, wire.TooLarge, wire.TooManyHolds, wire.TooManyWaits, wire.TooManyHere:
		return ErrInvalid
	case wire.TooManyWaiters, wire.Overloaded:
		return ErrOverloaded
	case wire.VersionMismatch:
		return ErrVersion
	case wire.Unsupported:
		return ErrUnsupported
	case wire.Unauthenticated:
		return ErrUnauthenticated
	case wire.Forbidden:
		return ErrForbidden
	case wire.DiskFull:
		return ErrDiskFull
	case wire.StateFull:
		return ErrStateFull
	case wire.OK, wire.Granted, wire.Reentered, wire.Queued, wire.Cancelled, wire.StaleSeq, wire.WindowFull, wire.Embargo,
		wire.WrongCluster, wire.NoLeader, wire.Interrupted, wire.ShuttingDown, wire.OutOfStep, wire.TooSlow:
	}
	return ErrUnavailable
}

// told is the error of a code, with the words of who said it.
func told(code wire.Code, text string) error {
	sentinel := reason(code)
	if text == "" {
		text = advice(code)
	}
	if text == "" {
		return sentinel
	}
	return fmt.Errorf("%w: %s", sentinel, text)
}

// advice says more than the sentinel, and what may help.
func advice(code wire.Code) string {
	switch code {
	case wire.Embargo:
		return "after a restore nothing is granted until every session of the old cluster must have expired"
	case wire.TooManyHolds, wire.TooManyWaits:
		return code.String() + " of this session: use another one (NewSession)"
	case wire.TooManyHere:
		return code.String() + ": use another session for some of them"
	case wire.TooManyWaiters:
		return code.String() + " of the lock"
	case wire.BeingBroken:
		return "the lease cannot be renewed beyond its grace, and ends by itself"
	case wire.WrongCluster, wire.NoLeader, wire.Interrupted, wire.ShuttingDown, wire.StaleSeq, wire.WindowFull:
		return code.String()
	default:
		return ""
	}
}

// refusal is the error of a Goodbye.
func refusal(bye *wire.Goodbye, endpoint string) *Error {
	return &Error{Code: uint16(bye.Code), Op: "connect", Endpoint: endpoint, Known: true, Err: told(bye.Code, bye.Text)}
}

// failure is the error of a Failure.
func failure(f *wire.Failure, endpoint string) *Error {
	return &Error{Code: uint16(f.Code), Endpoint: endpoint, Known: f.Known, RetryAfter: f.Wait, Err: told(f.Code, f.Text)}
}

// joined is an error that is both, and reads so.
func joined(first, second error) error { return fmt.Errorf("%w: %w", first, second) }

// of completes an error with what was asked for.
func (e *Error) of(op, name string) *Error {
	full := *e
	full.Op, full.Name = op, name
	return &full
}
