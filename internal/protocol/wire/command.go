package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Forever is the value of Acquire.Wait that disables the timeout.
const Forever = locktypes.Forever

// MaxWindow is the maximum difference between Request.Seq and Request.Acked.
const MaxWindow = session.MaxWindow

// Option is one element of a request's option list.
type Option = locktypes.Option

// Request identifies a command within its session. It makes the command idempotent, so that it can
// be retried on any node.
type Request struct {
	Session Ref    // session ref
	Seq     uint64 // sequence number, starting at 1; unchanged in retries
	Acked   uint64 // the client has the result of every seq up to this one
	// AckedWaits is the list of sequence numbers of queued requests whose final outcome the client
	// has received.
	AckedWaits []uint64 `wire:"64"`
}

// Acquire requests one or more locks. Several locks are granted atomically.
type Acquire struct {
	ID      uint64         // request ID
	Trace   TraceContext   // trace context of the caller
	Request Request        // session and sequence number
	Names   []string       `wire:"64,512"` // one or more distinct lock names
	Mode    locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Limit   uint32         // number of slots of a semaphore; otherwise 0
	// Wait is the wait timeout, which the cluster enforces. 0 makes the request non-blocking, and
	// 2^63-1 waits indefinitely.
	Wait time.Duration
	// Owner is a number that identifies the requester within the session. Different owners of one
	// session contend for a lock as if they were different sessions.
	Owner uint64
	// Reentrant is true if the request may re-enter an existing hold instead of failing. Re-entry
	// is possible only if the request is for a single lock that the owner already holds in the same
	// mode.
	Reentrant bool
	Delay     time.Duration // lock-delay that applies if the hold expires
	Lease     ID            // client-generated lease ID; zero for a session hold
	LeaseTTL  time.Duration // lease TTL; 0 for a session hold
	Value     []byte        `wire:"65536"` // application data, visible to readers
	Metadata  []byte        `wire:"4096"`  // holder description; see Metadata

	Priority  uint8  `optional:"true"` // queue priority, from 0 to 100 (highest)
	SlotCount uint32 `optional:"true"` // number of slots to acquire; 0 means 1
	// Parent is the token of a hold that the client keeps while it waits, or 0. The request is
	// rejected as a deadlock if it would wait for that hold.
	Parent uint64 `optional:"true"`

	// MinHold is the minimum hold time, or 0. If it is nonzero, the frame type must be 0x1d.
	MinHold time.Duration `optional:"true"`
	// Options is the list of options. If one of them is not droppable, the frame type must be 0x2d.
	Options []Option `wire:"32" optional:"true"`
}

// Type returns [TypeAcquire].
func (*Acquire) Type() Type { return TypeAcquire }

// Release ends the hold with the given token. If the hold was re-entered, each Release undoes one
// entry.
type Release struct {
	ID      uint64       // request ID
	Trace   TraceContext // trace context of the caller
	Request Request      // session and sequence number
	Name    string       `wire:"512"` // any lock name of the hold
	Token   uint64       // fencing token of the hold

	Options []Option `wire:"32" optional:"true"` // options, such as the outcome of the work
}

// Type returns [TypeRelease].
func (*Release) Type() Type { return TypeRelease }

// Cancel cancels an Acquire of the same session. If the Acquire is queued, it leaves its queues. If
// it was granted, the hold is released. If it has not arrived yet, it will not be applied. The
// response carries the outcome of the Acquire, so Granted means that the lock was granted and has
// now been released.
type Cancel struct {
	ID      uint64       // request ID
	Trace   TraceContext // trace context of the caller
	Request Request      // session and sequence number
	Target  uint64       // seq of the Acquire
	Name    string       `wire:"512"` // any lock name in the Acquire
}

// Type returns [TypeCancel].
func (*Cancel) Type() Type { return TypeCancel }

// SetValue replaces the value of a hold. The leader of an election uses it to publish a value.
type SetValue struct {
	ID      uint64       // request ID
	Trace   TraceContext // trace context of the caller
	Request Request      // session and sequence number
	Name    string       `wire:"512"` // any lock name of the hold
	Token   uint64       // fencing token of the hold
	Lease   ID           // lease ID; zero for a session hold
	Value   []byte       `wire:"65536"` // new value
}

// Type returns [TypeSetValue].
func (*SetValue) Type() Type { return TypeSetValue }

// RenewLease extends a lease to expire one TTL from now. It never shortens the lease. It requires
// no session and is safe to retry.
type RenewLease struct {
	ID    uint64        // request ID
	Trace TraceContext  // trace context of the caller
	Name  string        `wire:"512"` // any lock name of the lease
	Lease ID            // lease ID
	Token uint64        // fencing token of the lease
	TTL   time.Duration // new TTL, counted from now
}

// Type returns [TypeRenewLease].
func (*RenewLease) Type() Type { return TypeRenewLease }

// ReleaseLease ends a lease. It requires no session and is safe to retry. A duplicate returns Gone.
type ReleaseLease struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // any lock name of the lease
	Lease ID           // lease ID
	Token uint64       // fencing token of the lease
	// After is how long the locks stay unavailable, or 0. If it is nonzero, the frame type must be
	// 0x1f.
	After   time.Duration `optional:"true"`
	Options []Option      `wire:"32" optional:"true"` // options, such as the outcome of the work
}

// Type returns [TypeReleaseLease].
func (*ReleaseLease) Type() Type { return TypeReleaseLease }

// TakeLease transfers a lease to the sender as a new grant, with a new ID and a new token. It
// requires no session and is safe to retry.
type TakeLease struct {
	ID       uint64        // request ID
	Trace    TraceContext  // trace context of the caller
	Name     string        `wire:"512"` // any lock name of the lease
	Lease    ID            // current lease ID
	Token    uint64        // current fencing token
	NewLease ID            // new lease ID, generated by the sender
	TTL      time.Duration // new TTL, counted from now
	Metadata []byte        `wire:"4096"` // holder description; see Metadata
}

// Type returns [TypeTakeLease].
func (*TakeLease) Type() Type { return TypeTakeLease }

// Break forcibly ends the hold with the given token. The holder is notified and has a grace period
// in which to release the hold. Break requires no session and is safe to retry. If the hold does
// not exist, the outcome is Gone and carries the token of the lock's current holder.
type Break struct {
	ID       uint64        // request ID
	Trace    TraceContext  // trace context of the caller
	Name     string        `wire:"512"` // any lock name of the hold
	Token    uint64        // fencing token; no other hold is affected
	Operator string        `wire:"256"`  // human-readable name of the operator
	Reason   string        `wire:"1024"` // human-readable reason
	Grace    time.Duration // time allowed for the holder to release the hold
	// Immediate is true to end the hold without a grace period. The holder may still be using the
	// lock.
	Immediate bool
}

// Type returns [TypeBreak].
func (*Break) Type() Type { return TypeBreak }

// SetSlots changes the number of slots of a semaphore, even while it is in use. It requires no
// session and is safe to retry.
type SetSlots struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // lock name
	// Limit is the new number of slots. A value of 0 removes the override. The limit in Acquire
	// requests then applies again once the lock has no holders or waiters.
	Limit uint32
}

// Type returns [TypeSetSlots].
func (*SetSlots) Type() Type { return TypeSetSlots }

// Nominate selects the waiter that receives the locks of an exclusive hold when the hold is
// released, regardless of queue order. The waiter receives a Nominated event.
type Nominate struct {
	ID        uint64       // request ID
	Trace     TraceContext // trace context of the caller
	Request   Request      // session and sequence number
	Name      string       `wire:"512"` // any lock name of the hold
	Token     uint64       // fencing token of the hold
	Successor uint64       // index of the waiter's session; 0 selects the first waiter
	Waiter    uint64       // seq of the waiter's Acquire
}

// Type returns [TypeNominate].
func (*Nominate) Type() Type { return TypeNominate }

// Ready reports that a nominated waiter is prepared to take over. The holder receives a
// SuccessorReady event.
type Ready struct {
	ID      uint64       // request ID
	Trace   TraceContext // trace context of the caller
	Request Request      // session and sequence number
	Target  uint64       // seq of the waiter's Acquire
}

// Type returns [TypeReady].
func (*Ready) Type() Type { return TypeReady }
