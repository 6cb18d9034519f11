package client

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// ErrDeadlock is returned when waiting would cause a deadlock; see [DeadlockError]. It matches
// [ErrNotAcquired].
var ErrDeadlock = newSubError(ErrNotAcquired, "deadlock detected")

// These errors match [ErrLockLost], as does [ErrTimeLimit].
var (
	// ErrNotHeld is returned when the hold or lease does not exist in the cluster.
	ErrNotHeld = newSubError(ErrLockLost, "hold not found or already ended")

	// ErrSessionExpired indicates that a session and all of its locks were lost, usually because no
	// keepalive was confirmed before the validity deadline.
	ErrSessionExpired = newSubError(ErrLockLost, "lock lost: session expired")

	// ErrSessionEnded is a special case of [ErrSessionExpired], and matches it. It indicates that
	// the cluster reported the end of a session that the client still considered valid, for example
	// after a restore from a backup. Most callers need to test only for ErrSessionExpired.
	ErrSessionEnded = fmt.Errorf("%w in the cluster", ErrSessionExpired)

	// ErrBroken indicates that an operator forcibly ended the hold with [Client.Break], or that
	// another process took over its lease. A [BrokenError] provides the details.
	ErrBroken = newSubError(ErrLockLost, "lock lost: hold was broken or taken over")
)

// These errors match [ErrUnavailable].
var (
	// ErrOverloaded is returned when the client, a node or a queue has no capacity for the request.
	ErrOverloaded = newSubError(ErrUnavailable, "cluster is overloaded")

	// ErrStateFull is returned when the cluster has exhausted its memory budget. Releases, renewals
	// and reads still succeed.
	ErrStateFull = newSubError(ErrUnavailable, "cluster state is full")

	// ErrDiskFull is returned when the cluster is out of disk space.
	ErrDiskFull = newSubError(ErrUnavailable, "cluster disk is full")

	// ErrDiskStalled is returned together with the context's error if a request was waiting for a
	// stalled disk in the cluster. Sessions and their locks are not affected.
	ErrDiskStalled = newSubError(ErrUnavailable, "cluster disk is stalled")

	// ErrClosed is returned when the client or the session is closed.
	ErrClosed = newSubError(ErrUnavailable, "client is closed")
)

// These errors match [ErrInvalid].
var (
	// ErrAlreadyHeld is returned when a nested request would wait for one of its enclosing locks,
	// or when a lease ID is already in use.
	ErrAlreadyHeld = newSubError(ErrInvalid, "already held by an enclosing lock")

	// ErrWrongKind is returned when a name that is in use as a plain lock, a semaphore or a pool is
	// requested as another of these kinds.
	ErrWrongKind = newSubError(ErrInvalid, "lock is in use with a different kind or number of slots, or as a pool")

	// ErrVersion is returned when the client and the node are incompatible.
	ErrVersion = newSubError(ErrInvalid, "no common protocol version")

	// ErrUnsupported is returned when the node cannot serve a request of this kind, such as a
	// history query for a prefix if the durable history is turned off. It matches [ErrVersion].
	ErrUnsupported = newSubError(ErrVersion, "request not supported by the node")

	// ErrUnauthenticated is returned when the cluster rejects the client's credential.
	ErrUnauthenticated = newSubError(ErrInvalid, "missing or invalid credential")

	// ErrForbidden is returned when access rules or a quota do not permit the request.
	ErrForbidden = newSubError(ErrInvalid, "permission denied")
)

// These values report an ordinary result, and have no class.
var (
	// ErrReleased indicates that this client released the hold.
	ErrReleased = errors.New("released")

	// ErrNotFound is returned by a read when a lock is not in use or a session does not exist.
	ErrNotFound = errors.New("not found")

	// ErrNoLeader is returned by [Client.Leader] when the election has no leader.
	ErrNoLeader = errors.New("election has no leader")

	// ErrStop can be returned by the Lead function of [Callbacks] to make RunElection return nil.
	ErrStop = errors.New("stop the election")
)

// An Error describes a failed request.
type Error struct {
	// Code is the protocol result code, or 0 if none applies. The codes are listed in
	// client/README.md.
	Code uint16

	// Op is the operation that failed, such as "lock".
	Op string

	// Name is the name of the lock, if any.
	Name string

	// Endpoint is the address of the node that returned the error, if any.
	Endpoint string

	// Known reports whether the outcome of the request is known. If it is true, the request had no
	// effect and will never have one. If it is false, the request may have taken effect, in whole
	// or in part.
	Known bool

	// RetryAfter is the delay that the cluster recommends before a retry, or 0 if it gave none.
	RetryAfter time.Duration

	// Holder is the identity of a conflicting holder if the error matches [ErrNotAcquired]. It is
	// empty if the cluster named none, for example because the request only had waiters ahead.
	Holder string

	// Err is the underlying error. It usually wraps one of the sentinel errors.
	Err error
}

// opReleaseLeases is the operation with which Client.Close releases abandoned leases.
const opReleaseLeases = "release abandoned leases"

// Error returns a description of the operation and its failure.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("lockd")
	if e.Op != "" {
		fmt.Fprintf(&b, ": %s", e.Op)
	}
	if e.Name != "" {
		fmt.Fprintf(&b, " %q", e.Name)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	if e.Holder != "" {
		fmt.Fprintf(&b, ", held by %q", e.Holder)
	}
	if e.Endpoint != "" {
		fmt.Fprintf(&b, " (from %s)", e.Endpoint)
	}
	if !e.Known {
		b.WriteString("; outcome unknown")
	}
	return b.String()
}

// Unwrap returns e.Err. If that has causes of several classes, the result matches only one class.
func (e *Error) Unwrap() error { return withOneClass(e.Err) }

// endedHoldError returns the error of a call on a hold that has ended with the given cause.
func endedHoldError(cause error) *Error {
	return &Error{Known: true, Err: &classifiedError{ErrLockLost, cause}}
}

// codeSentinel returns the sentinel error for a protocol code.
func codeSentinel(code wire.Code) error {
	switch code {
	case wire.Held, wire.TimedOut:
		return ErrNotAcquired
	case wire.Skipped:
		return ErrSkipped
	case wire.RunFailed, wire.RunBlocked, wire.RunUnfinished, wire.PeriodOver, wire.ClockAhead, wire.JobTableFull:
		return ErrMissed
	case wire.NotHeld, wire.Gone:
		return ErrNotHeld
	case wire.AlreadyHeld:
		return ErrAlreadyHeld
	case wire.WrongKind:
		return ErrWrongKind
	case wire.NoPool:
		return ErrNoPool
	case wire.Deadlock:
		return ErrDeadlock
	case wire.BeingBroken:
		return ErrBroken
	case wire.SessionUnknown:
		return ErrSessionExpired
	case wire.Invalid, wire.Malformed, wire.TooLarge, wire.PoolFull:
		return ErrInvalid
	case wire.Overloaded, wire.TooManyWaiters, wire.TooManyHolds, wire.TooManyWaits, wire.TooManyPerLock:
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
	case wire.OK,
		wire.Granted,
		wire.Reentered,
		wire.Queued,
		wire.Move,
		wire.Cancelled,
		wire.StaleSeq,
		wire.WindowFull,
		wire.Embargo,
		wire.WrongCluster,
		wire.NoLeader,
		wire.Interrupted,
		wire.ShuttingDown,
		wire.OutOfSync,
		wire.TooSlow:
	}
	return ErrUnavailable
}

// codeError returns the sentinel error for code, annotated with the node's text or a default
// detail.
func codeError(code wire.Code, text string) error {
	sentinel := codeSentinel(code)
	if text == "" {
		text = codeDetail(code)
	}
	if code == wire.Embargo { // the text of the sentinel would blame the network
		return newSubError(sentinel, text)
	}
	if text == "" {
		return sentinel
	}
	return fmt.Errorf("%w: %s", sentinel, text)
}

// codeDetail returns an explanation or remedy for code, or "" if the sentinel is sufficient.
func codeDetail(code wire.Code) string {
	switch code {
	case wire.Embargo:
		return "the cluster was restored and grants no locks until an operator runs lockd cluster end-wait, " +
			"or its embargo ends"
	case wire.TooManyHolds, wire.TooManyWaits:
		return code.String() + " in this session; open another one with NewSession"
	case wire.TooManyPerLock:
		return code.String() + "; spread the requests over several sessions"
	case wire.TooManyWaiters:
		return code.String() + " for this lock"
	case wire.PoolFull:
		return fmt.Sprintf("the pool has the maximum of %d members", locktypes.MaxPoolMembers)
	case wire.BeingBroken:
		return "the lease cannot be renewed past the grace period and will expire"
	case wire.RunFailed:
		return "the job has failed in this period, and this request cannot retry it"
	case wire.RunBlocked:
		return "the job is blocked by other work or by the run of another period"
	case wire.RunUnfinished:
		return "the run of this period has not finished"
	case wire.PeriodOver:
		return "the period has ended without a success, or this host's clock is behind"
	case wire.ClockAhead:
		return "the period has not begun, because this host's clock is ahead of the cluster's"
	case wire.JobTableFull:
		return "the job table is full; remove unused jobs with \"lockd jobs forget\""
	case wire.WrongCluster, wire.NoLeader, wire.Interrupted, wire.ShuttingDown, wire.StaleSeq, wire.WindowFull:
		return code.String()
	default:
		return ""
	}
}

// goodbyeError converts a Goodbye message to an error.
func goodbyeError(bye *wire.Goodbye, endpoint string) *Error {
	return &Error{
		Code:     uint16(bye.Code),
		Op:       "connect",
		Endpoint: endpoint,
		Known:    true,
		Err:      codeError(bye.Code, bye.Text),
	}
}

// failureError converts a Failure message to an error.
func failureError(f *wire.Failure, endpoint string) *Error {
	return &Error{
		Code:       uint16(f.Code),
		Endpoint:   endpoint,
		Known:      f.NoEffect,
		RetryAfter: f.RetryAfter,
		Err:        codeError(f.Code, f.Text),
	}
}

// wrapBoth returns an error that wraps both errors and has the text "first: second".
// Unlike fmt.Errorf, it does not call their methods, which may be the application's code.
func wrapBoth(first, second error) error { return &pairError{first, second} }

type pairError struct{ first, second error }

func (e *pairError) Error() string   { return fmt.Sprintf("%v: %v", e.first, e.second) }
func (e *pairError) Unwrap() []error { return []error{e.first, e.second} }

// withOp returns a copy of e with Op and Name set.
func (e *Error) withOp(op, name string) *Error {
	clone := *e
	clone.Op, clone.Name = op, name
	return &clone
}
