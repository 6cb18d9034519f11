package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Operation names for Error.Op.
const (
	opOpen     = "open session"
	opLock     = "lock"
	opTry      = "try to lock"
	opUnlock   = "unlock"
	opSetValue = "set value of"
)

// A pendingCall tracks one session operation until its result is delivered. Once the call is
// started, all fields except done and observer are guarded by the driver's mutex.
type pendingCall struct {
	op, name string
	done     completion // complete when result is set
	result   result

	observer *queueObserver // nil if the queue position is not needed

	// acquire is the request, or nil if the call does not acquire a hold. The session header of its
	// message is filled in for each attempt.
	acquire *acquireRequest

	// buildRequest returns the message for calls other than acquire, release and cancel.
	buildRequest func(id uint64, r wire.Request) wire.Message

	// releaseOptions are sent with the release of the hold that an acquire call has produced.
	releaseOptions []wire.Option

	id            clientcore.CallID // 0 until the call is started
	priorAttempts uint64            // driver.connectAttempts when the call was started
	lastErr       *Error            // most recent error from a node
	sent          bool              // the request was sent at least once
	finished      bool              // result is set

	// The following fields describe the attempts in instance, which is the session instance in
	// which the call was last sent.
	wasQueued           bool  // a node has reported that the request is queued
	isEmbargoed         bool  // the latest such report came during an embargo
	outstandingAttempts int32 // attempts sent and not known to have failed
	instance            *sessionInstance
	seq                 uint64
	firstSent           time.Duration // client time of the first attempt

	nominationIndex uint64 // log index of the latest nomination as successor

	// blockedBy lists the holds for which a traced request has waited. It is final once the call
	// has finished.
	blockedBy []wire.Blocker
}

// A result is the outcome of a pendingCall.
type result struct {
	lock    *Lock         // nil for a lease
	outcome *wire.Outcome // set for a lease, an update of keys, or the move of a shard

	// firstSent is the client time at which a lease request was first sent.
	firstSent time.Duration

	// wasQueued is true if the lease may have been granted long after firstSent, usually because
	// the request waited in the queue.
	wasQueued bool

	// lostSession is set if the outcome of a lease request is unknown because its session was lost.
	lostSession wire.Ref

	err error

	// cleanupDone, if not nil, is closed once the background cleanup has finished. The cleanup
	// releases the lock if it was granted to a session that is now lost.
	cleanupDone <-chan struct{}
}

// grant returns the token and the previous hold of a granted lock or lease.
func (r *result) grant() (token uint64, previous Previous) {
	if r.lock != nil {
		return r.lock.token, r.lock.previous
	}
	return r.outcome.Token, Previous(r.outcome.PreviousHold)
}

func newCall(op, name string) *pendingCall { return &pendingCall{op: op, name: name} }

func newAcquireCall(req *acquireRequest) *pendingCall {
	return &pendingCall{op: req.op, name: req.msg.Names[0], acquire: req}
}

// finish delivers the result to the caller. Only the first call has an effect.
func (c *pendingCall) finish(r result) {
	if !c.finished {
		c.finished, c.result = true, r
		c.done.complete()
	}
}

// noteBlockers stores the blockers in the body of the call's last response, if it has any.
func (c *pendingCall) noteBlockers(body any) {
	if out, ok := body.(*wire.Outcome); ok && !c.finished {
		c.blockedBy = out.BlockedBy
	}
}

// fail finishes the call with an error.
func (c *pendingCall) fail(e *Error) { c.finish(result{err: e.withOp(c.op, c.name)}) }

// do starts a call after the pending background releases, and waits for its result; see await.
func (s *Session) do(ctx context.Context, call *pendingCall, op clientcore.Op) *result {
	return s.doAfter(ctx, s.c.releases.mark(), call, op)
}

// doAfter is like do, but waits only for the background releases up to mark.
func (s *Session) doAfter(ctx context.Context, mark uint64, call *pendingCall, op clientcore.Op) *result {
	if err := firstError(contextError(ctx), s.c.followReleases(ctx, mark)); err != nil {
		call.fail(&Error{Known: true, Err: err})
		return &call.result
	}
	now, ok := s.driver.beginStep()
	if !ok {
		call.fail(asError(s.endReason()))
		return &call.result
	}
	s.driver.startCall(now, call, op)
	s.driver.endStep(now)
	return s.await(ctx, call)
}

// await waits for the result of a call. If ctx is canceled first, it cancels the call. A result
// that arrives before the cancellation takes effect is still returned.
func (s *Session) await(ctx context.Context, call *pendingCall) *result {
	for s.c.waiters.wait(ctx, &call.done) {
		if call.done.isDone.Load() {
			return &call.result
		}
		if call.acquire == nil {
			continue
		}
		if call.observer != nil {
			call.observer.start(ctx, call.acquire)
		}
		// The call was nudged, for the checks that need the caller's stack.
		if err := firstError(s.c.checkAdmission(ctx, call.acquire), s.checkQueuedReader(call)); err != nil {
			s.driver.step(func(d *driver, now time.Duration) {
				if !call.finished {
					call.fail(&Error{Known: true, Err: err})
					d.abandon(now, call)
				}
			})
			return &call.result
		}
	}
	cause, isTimeout := contextError(ctx), errors.Is(ctx.Err(), context.DeadlineExceeded)
	// A driver that has stopped has already finished the call.
	s.driver.step(func(d *driver, now time.Duration) { d.cancelCall(now, call, cause, isTimeout) })
	return &call.result
}

// asError returns the *Error in err's chain, or wraps err in a new one.
func asError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Known: true, Err: err}
}

// errNotSent reports a wait that timed out in the client. The lock may be free.
var errNotSent = newSubError(ErrUnavailable, "the request could not be sent within its wait timeout")

// callError returns the error for a failed call. The body is the node's response, or nil if the
// core detected the failure itself.
func callError(code clientcore.Code, body any) *Error {
	var outcome wire.Code
	var holder string
	switch body := body.(type) {
	case *Error:
		return body
	case clientcore.Throttle:
		return &Error{Known: true, Err: wrapBoth(ErrOverloaded, errNotSent)}
	case *wire.Outcome:
		outcome, holder = body.Code, body.Holder
	}
	switch code {
	case clientcore.NotAcquired, clientcore.TimedOut:
		if body == nil {
			return &Error{Known: true, Err: errNotSent}
		}
		if outcome >= wire.Skipped {
			return &Error{Code: uint16(outcome), Known: true, Holder: holder, Err: codeError(outcome, "")}
		}
		return &Error{Code: uint16(outcome), Known: true, Holder: holder, Err: ErrNotAcquired}
	case clientcore.NotHeld:
		return &Error{Code: uint16(wire.NotHeld), Known: true, Err: ErrNotHeld}
	case clientcore.SessionLost, clientcore.SessionUnknown:
		return &Error{Code: uint16(wire.SessionUnknown), Known: true, Err: ErrSessionExpired}
	default:
		return &Error{
			Code:  uint16(outcome),
			Known: true,
			Err:   fmt.Errorf("%w: unexpected response code %v", ErrUnavailable, code),
		}
	}
}
