package wire

import "time"

// Break ends the hold of one token against its holder's will. It needs no session and may be repeated. The holder is told, and has its grace.
// Gone: there is no such hold; token names the one there is.
type Break struct {
	ID     uint64        // of the request
	Trace  TraceContext  // of the caller
	Name   string        `wire:"512"` // any of the names of the hold
	Token  uint64        // of the hold: no other one is broken
	By     string        `wire:"256"`  // who breaks it, for people
	Reason string        `wire:"1024"` // why, for people
	Grace  time.Duration // for the holder to end by itself
	Now    bool          // end it at once: the holder may still believe that it holds the lock
}

// Type returns [TypeBreak].
func (*Break) Type() Type { return TypeBreak }

// SetSlots changes how many slots a lock has, while it is in use. It needs no session and may be repeated.
type SetSlots struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
	Name  string       `wire:"512"` // of the lock
	Limit uint32       // its slots from now on; 0: the number that requests name counts again once nobody uses the lock
}

// Type returns [TypeSetSlots].
func (*SetSlots) Type() Type { return TypeSetSlots }

// Nominate names the waiter that gets the locks of an exclusive hold when that is released, whoever stands before it. It is told to prepare.
type Nominate struct {
	ID        uint64       // of the request
	Trace     TraceContext // of the caller
	Request   Request      // makes it exactly-once
	Name      string       `wire:"512"` // any of the names of the hold
	Token     uint64       // of the hold
	Successor uint64       // index of the life of the waiter; 0: whoever is first in the queue
	Waiter    uint64       // seq of its Acquire
}

// Type returns [TypeNominate].
func (*Nominate) Type() Type { return TypeNominate }

// Ready tells the holder that a waiter has prepared, after Nominated.
type Ready struct {
	ID      uint64       // of the request
	Trace   TraceContext // of the caller
	Request Request      // makes it exactly-once
	Target  uint64       // seq of its Acquire
}

// Type returns [TypeReady].
func (*Ready) Type() Type { return TypeReady }

// Nominated tells a waiter that it gets a lock when the holder releases it, so that it can prepare. It answers with Ready.
type Nominated struct {
	Life  Life          // of the session
	Seq   uint64        // of the Acquire
	Name  string        `wire:"512"` // of the lock
	Index uint64        // log index at which it was decided
	Clock time.Duration // cluster time
}

// Type returns [TypeNominated].
func (*Nominated) Type() Type { return TypeNominated }

// SuccessorReady tells the holder that the waiter which it has named has prepared.
type SuccessorReady struct {
	Life  Life          // of the session
	Name  string        `wire:"512"` // of the lock
	Token uint64        // of the hold
	Index uint64        // log index at which it was decided
	Clock time.Duration // cluster time
}

// Type returns [TypeSuccessorReady].
func (*SuccessorReady) Type() Type { return TypeSuccessorReady }

// Waits is one step of a deadlock: who waits for what. Whoever is next in the list has it, or stands before him; after the last comes the first.
type Waits struct {
	Life     Life   // of the session, with its public id
	Owner    uint64 // within the session
	Name     string `wire:"512"`  // of the lock
	Metadata []byte `wire:"4096"` // as it was set
}
