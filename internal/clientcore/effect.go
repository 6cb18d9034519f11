package clientcore

import "time"

// ConnID identifies one of a Core's two connections. It is 0 or 1, and does not change when the
// driver reconnects.
type ConnID uint8

const (
	numConns = 2
	noConn   = ConnID(numConns)
)

// CallID identifies a call. It remains valid when the session is replaced.
type CallID uint64

// An Effect is an action that the driver of a Core must perform, or an event that it must report to
// its callers. Only the types in this package implement it.
type Effect interface{ effect() }

type (
	// Send requests that a message other than a Request be sent on a connection. If the connection
	// is down, the message is dropped.
	Send struct {
		Conn    ConnID
		Message Message
	}

	// SendRequest is like Send for a Request. The effect is a pointer to storage that the core
	// reuses, so it is valid only as long as the result of Output.
	SendRequest struct {
		Conn    ConnID
		Request Request
	}

	// Dial requests a connection to a node that the other connection is not using. The driver tries
	// different nodes until it connects, and reconnects after every failure until HangUp.
	Dial struct{ Conn ConnID }

	// HangUp closes a connection and stops dialing. The driver does not call Disconnected for it.
	HangUp struct{ Conn ConnID }

	// Replace asks the driver to move a connection to a node that has a leader and that neither
	// connection is using. The driver keeps the connection unless it has reached such a node,
	// because the cluster soon ends a disconnected session that only waits. It reports a move with
	// Disconnected and Connected.
	Replace struct{ Conn ConnID }

	// Opened reports that a new session is open.
	Opened struct{ Ref Ref }

	// Jeopardy reports that more than half of the validity period has passed without a confirmed
	// keepalive.
	Jeopardy struct{ ValidUntil time.Duration }

	// Safe reports that a keepalive was confirmed after Jeopardy.
	Safe struct{ ValidUntil time.Duration }

	// Lost reports that the session has ended, along with all holds listed in Holds. Waiting calls
	// continue in the next session, at the end of their queues.
	Lost struct {
		Ref   Ref
		Cause LossCause
		Holds []CallID
	}

	// Acquired reports that a call holds its lock for as long as the session is valid. For a lease,
	// it reports the grant and completes the call.
	Acquired struct {
		Call    CallID
		Token   uint64
		Revoked bool // a revocation arrived before the grant; Breaking or Ended follows
		Ended   bool // that revocation is not pending, so the cluster has ended the hold
		Body    any
	}

	// Finished reports the outcome of a call that holds no lock.
	Finished struct {
		Call CallID
		Code Code
		Body any
	}

	// Breaking reports that an operator is forcibly ending a call's hold. The hold remains valid
	// until it is released or the time in the Until field is reached.
	Breaking struct {
		Call  CallID
		Token uint64
		Until time.Duration
		Body  any
	}

	// Ended reports that a call's hold was revoked while the session is still open. If NeedsRelease
	// is set, the cluster has not ended the hold yet, and releasing it lets the next waiter proceed
	// sooner.
	Ended struct {
		Call         CallID
		Token        uint64
		NeedsRelease bool
		Body         any
	}

	// Closed is the last effect of a Core. Reason is set if the cluster rejected the session, and
	// nil after Close.
	Closed struct{ Reason any }
)

func (Send) effect()         {}
func (*SendRequest) effect() {}
func (Dial) effect()         {}
func (HangUp) effect()       {}
func (Replace) effect()      {}
func (Opened) effect()       {}
func (Jeopardy) effect()     {}
func (Safe) effect()         {}
func (Lost) effect()         {}
func (Acquired) effect()     {}
func (Finished) effect()     {}
func (Breaking) effect()     {}
func (Ended) effect()        {}
func (Closed) effect()       {}

// LossCause is the reason that a session was lost.
type LossCause uint8

// Causes of a lost session.
const (
	_               LossCause = iota
	LossValidity              // the validity deadline passed without a confirmation
	LossUnknown               // the cluster reported that the session has ended
	LossClock                 // cluster time advanced so far that the local clock must have paused
	LossRevocations           // too many revocations could not be matched to a grant
)

// String returns the name of the cause.
func (c LossCause) String() string {
	switch c {
	case LossValidity:
		return "validity"
	case LossUnknown:
		return "unknown"
	case LossClock:
		return "clock"
	case LossRevocations:
		return "revocations"
	default:
		return "?"
	}
}
