package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// The names of operations in errors.
const (
	opOpen     = "open session"
	opLock     = "lock"
	opTry      = "try to lock"
	opUnlock   = "unlock"
	opSetValue = "set value of"
)

// call is what a caller waits for. Its fields but the channels belong to the driver once it was begun.
type call struct {
	op, name string
	done     chan struct{} // closed when the result is there
	result   result
	queued   chan uint64 // room for one: that it waits behind so many; nil: nobody wants to know

	// What is sent, but for what the core adds to each request.
	acquire  *wire.Acquire                                // nil for what asks for no hold
	change   func(id uint64, r wire.Request) wire.Message // of what is neither an acquisition nor its end
	values   context.Context                              // of an acquisition: the caller's
	steering *steering                                    // the same

	id     clientcore.CallID // 0: not begun, or begun again
	sent   bool              // in some life
	over   bool              // the caller has its result
	last   *Error            // what a node said last
	life   *life             // of the fields below
	seq    uint64
	first  time.Duration // when it was sent first in this life, by the clock's real time
	waited bool
	copies int // that were sent, and of which no node has said that they have no effect

	nominated uint64 // log index at which it was chosen last to be the next holder
}

// result is what became of a call.
type result struct {
	lock    *Lock // nil for a lease
	outcome wire.Outcome
	first   time.Duration // of a lease: when it was asked for first, by the clock's real time
	waited  bool          // of a lease: nobody knows how long after first it was granted
	life    wire.Life     // of a lease whose outcome is not known: that is lost, and in which it was asked for
	err     error

	undone <-chan struct{} // if not nil, it is closed when a lost session's grant has been released
}

func newCall(op, name string) *call {
	return &call{op: op, name: name, done: make(chan struct{})}
}

// finish gives the caller its result. The first one counts.
func (c *call) finish(r result) {
	if !c.over {
		c.over, c.result = true, r
		close(c.done)
	}
}

// fail gives the caller an error.
func (c *call) fail(e *Error) { c.finish(result{err: e.of(c.op, c.name)}) }

// ended waits until the result is there, and reports false if ctx has ended before.
func (c *call) ended(ctx context.Context) bool {
	given := ctx.Done()
	if given == nil {
		<-c.done
		return true
	}
	select {
	case <-c.done:
		return true
	case <-given:
		return isClosed(c.done)
	}
}

// do carries out an operation, and waits for its result as await does.
func (s *Session) do(ctx context.Context, q *call, op clientcore.Op) result {
	if err := context.Cause(ctx); err != nil {
		q.fail(&Error{Known: true, Err: err})
		return q.result
	}
	now, ok := s.driver.enter()
	if !ok {
		q.fail(asError(s.why()))
		return q.result
	}
	s.driver.do(now, q, op)
	s.driver.leave(now)
	return s.await(ctx, q)
}

// await waits for the result of a call. When ctx ends the call is given up: then the result says so, or was faster.
func (s *Session) await(ctx context.Context, q *call) result {
	if !q.ended(ctx) {
		cause := context.Cause(ctx)
		s.driver.turn(func(d *driver, now time.Duration) { d.giveUp(now, q, cause) })
		<-q.done // if there was no turn any more, the last one did it
	}
	return q.result
}

// asError returns the *Error of an error, or makes one.
func asError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Known: true, Err: err}
}

// errorOf returns the error of a call that ended without a hold: what a node said, or what the core found out by itself.
func errorOf(code clientcore.Code, said any) *Error {
	var outcome wire.Code
	switch said := said.(type) {
	case *Error:
		return said
	case *wire.Outcome:
		outcome = said.Code
	}
	switch code {
	case clientcore.NotAcquired, clientcore.TimedOut:
		return &Error{Code: uint16(outcome), Known: true, Err: ErrNotAcquired}
	case clientcore.NotHeld:
		return &Error{Code: uint16(wire.NotHeld), Known: true, Err: ErrNotHeld}
	case clientcore.SessionLost, clientcore.SessionUnknown:
		return &Error{Code: uint16(wire.SessionUnknown), Known: true, Err: ErrSessionExpired}
	default:
		return &Error{Code: uint16(outcome), Known: true, Err: fmt.Errorf("%w: it was answered %v", ErrUnavailable, code)}
	}
}
