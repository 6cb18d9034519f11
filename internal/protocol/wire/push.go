package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// WaitOver reports how a wait ended: granted, timed out, cancelled or already held. A retry of its
// Acquire returns the same outcome.
type WaitOver struct {
	Life    Life          // of the session
	Seq     uint64        // of the Acquire
	Index   uint64        // log index at which it was decided
	Clock   time.Duration // cluster time
	Outcome Outcome       // how
}

// Type returns [TypeWaitOver].
func (*WaitOver) Type() Type { return TypeWaitOver }

// Revoked tells that a hold ended which its holder did not end; or that it is about to, if it is pending.
type Revoked struct {
	Life  Life          // of the session; zero for a lease
	Name  string        `wire:"512"` // one message for each name of the hold
	Token uint64        // of the hold
	How   locktypes.How // 3: expired (a lease), 4: broken, 5: handed on (a lease)
	Index uint64        // log index at which it ended
	Clock time.Duration // cluster time

	Pending bool          `optional:"true"`             // it has not ended: the holder is to end it within its grace. Who does not know this field has to stop at once
	Grace   time.Duration `optional:"true"`             // of that
	By      string        `wire:"256" optional:"true"`  // who breaks it
	Reason  string        `wire:"1024" optional:"true"` // why
}

// Type returns [TypeRevoked].
func (*Revoked) Type() Type { return TypeRevoked }

// SessionEnded tells that a life has ended, and with it all it held and waited for.
type SessionEnded struct {
	Life  Life          // of the session
	How   locktypes.How // 2: closed, 3: expired, 4: broken, 6: forgotten
	Index uint64        // log index at which it ended
	Clock time.Duration // cluster time
}

// Type returns [TypeSessionEnded].
func (*SessionEnded) Type() Type { return TypeSessionEnded }
