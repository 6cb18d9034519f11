package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// WaitOver reports the final outcome of a queued Acquire: granted, timed out, canceled, skipped or
// already held. A retry of the Acquire returns the same outcome.
type WaitOver struct {
	Session Ref           // session ref
	Seq     uint64        // seq of the Acquire
	Index   uint64        // log index at which the wait ended
	Clock   time.Duration // cluster time
	Outcome Outcome       // final outcome
}

// Type returns [TypeWaitOver].
func (*WaitOver) Type() Type { return TypeWaitOver }

// Revoked notifies a holder that its hold ended without being released. If Pending is set, the hold
// is being broken but has not ended yet. A hold of several locks produces one message per lock.
type Revoked struct {
	Session   Ref                 // session ref; zero for a lease
	Name      string              `wire:"512"` // lock name
	Token     uint64              // fencing token of the hold
	EndReason locktypes.EndReason // 3: expired (lease), 4: broken, 5: handed over (lease)
	Index     uint64              // log index at which the hold ended
	Clock     time.Duration       // cluster time

	// Pending is true if the hold is still valid and the holder must release it within the grace
	// period. A client that does not support this field must stop using the lock immediately.
	Pending  bool          `optional:"true"`
	Grace    time.Duration `optional:"true"`             // grace period of a pending break
	Operator string        `wire:"256" optional:"true"`  // operator name, for a break
	Reason   string        `wire:"1024" optional:"true"` // reason for the break
	// OperatorAccount is the authenticated identity of the operator, for a break.
	OperatorAccount string `wire:"64" optional:"true"`
}

// Type returns [TypeRevoked].
func (*Revoked) Type() Type { return TypeRevoked }

// SessionEnded notifies a client that its session has ended, along with its holds and waits.
type SessionEnded struct {
	Session   Ref                 // session ref
	EndReason locktypes.EndReason // 2: closed, 3: expired, 4: broken, 6: forgotten
	Index     uint64              // log index at which the session ended
	Clock     time.Duration       // cluster time
}

// Type returns [TypeSessionEnded].
func (*SessionEnded) Type() Type { return TypeSessionEnded }

// Nominated notifies a waiter that it will receive a lock when the holder releases it. The waiter
// prepares and then sends Ready.
type Nominated struct {
	Session Ref           // session ref
	Seq     uint64        // seq of the Acquire
	Name    string        `wire:"512"` // lock name
	Index   uint64        // log index of the nomination
	Clock   time.Duration // cluster time
}

// Type returns [TypeNominated].
func (*Nominated) Type() Type { return TypeNominated }

// SuccessorReady notifies a holder that the waiter it nominated is prepared to take over.
type SuccessorReady struct {
	Session Ref           // session ref
	Name    string        `wire:"512"` // lock name
	Token   uint64        // fencing token of the hold
	Index   uint64        // log index of the Ready command
	Clock   time.Duration // cluster time
}

// Type returns [TypeSuccessorReady].
func (*SuccessorReady) Type() Type { return TypeSuccessorReady }
