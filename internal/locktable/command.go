package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Command is the content of one log entry. It is implemented by pointers to the structs of this
// package that embed [Header].
type Command interface {
	kind() kind
	header() *Header
	// appendTo appends the encoded body of the command to b.
	appendTo(b []byte) []byte
	// validate checks the fields against the rules of the given cluster version.
	validate(version uint64) error
	// apply executes a command that has passed validate.
	apply(t *Table) Reply
}

// Header contains the fields that are common to all commands.
type Header struct {
	// Stamp is the cluster time at which the leader proposed the command. Clients and followers
	// leave it zero, and the leader sets it in the encoded command with [SetStamp].
	Stamp time.Duration
	// For is the account that a client's command is attributed to, or nil if there is none.
	For *Account
	// Options is nil if the command has no options.
	Options *Options
}

func (h *Header) header() *Header { return h }

// Request identifies a command within a session, so that the command takes effect exactly once even
// if it is retried.
type Request struct {
	// Session is the session that sent the request.
	Session session.Ref
	// Seq is the sequence number of the request within the session, starting at 1.
	Seq uint64
	// Acked acknowledges the replies to all requests up to and including this sequence number.
	Acked uint64
	// Seen lists the sequence numbers of queued requests whose outcomes the client has received, at
	// most MaxAckedWaiters. The table removes the records of these waiters.
	Seen []uint64
}

// Mode is the mode in which a lock is requested or held.
type Mode = locktypes.Mode

// Lock modes.
const (
	Exclusive = locktypes.Exclusive
	Shared    = locktypes.Shared
	Slot      = locktypes.Slot
)

// Forever is the value of [Acquire.Wait] that waits indefinitely.
const Forever = locktypes.Forever

// Open opens a session. If a live session already has the ID, the reply contains the index of that
// session, and its TTL is not renewed.
type Open struct {
	Header
	ID session.ID
	// TTL is the session's time to live, from session.MinTTL to session.MaxTTL.
	TTL time.Duration
	// Grace is how long the session survives a disconnect, from session.MinTTL to TTL. If it is 0,
	// a disconnect does not shorten the session.
	Grace time.Duration
	// Metadata describes the client in at most session.MaxMetadata bytes.
	Metadata []byte
}

// Close ends a session at the request of its client. It needs no sequence number, because a retry
// returns SessionUnknown and has no effect.
type Close struct {
	Header
	Session session.Ref
}

// Expire ends the sessions that the leader's [session.Keeper] has reported as expired. It skips
// unknown sessions. The command is ignored if Term is not the term of its entry.
type Expire struct {
	Header
	Term uint64
	// Lives lists the sessions to end, at most MaxExpireSessions.
	Lives []session.Ref
	// Waiters restricts the command to sessions that have waiters but no holds. It ends them with
	// the reason Closed. The field requires cluster version 2.
	Waiters bool
}

// Tick advances the cluster clock and continues deferred work: it fires deadlines, grants waiters
// and removes the records of ended sessions. It is ignored if Term is not the term of its entry.
type Tick struct {
	Header
	Term uint64
}

// Incarnate starts a new incarnation of the cluster, which happens when the cluster is created,
// restored or recovered. It ends all sessions, keeps all leases and reseeds the token counter. A
// command with the ID of the current incarnation has no effect.
//
// Incarnate never appears in the log. The node that creates the cluster applies it, and the other
// nodes receive the resulting state.
type Incarnate struct {
	Header
	// Incarnation is the ID of the new incarnation. It must not be zero.
	Incarnation [16]byte
	// Seed is the new value of the token counter, at most MaxSeed. See [TokenSeed].
	Seed uint64
	// Wait is the length of the embargo, during which no locks are granted. If it is negative, the
	// embargo lasts for the longest session TTL, but at least MinEmbargo. The first incarnation of
	// an empty table has no embargo.
	Wait time.Duration
	// Exact sets the token counter to Seed. If Exact is false, the counter is also raised to at
	// least 2^42 above its old value, as a safety gap. The counter never decreases.
	Exact bool
	// ResetEmbargo discards the remaining embargo of an earlier incarnation. If it is false, the
	// longer of the old and the new embargo applies.
	ResetEmbargo bool
}

// Acquire requests one or more locks atomically. Either all of them are granted or none is.
type Acquire struct {
	Header
	Request
	// Names lists 1 to MaxNames distinct lock names.
	Names []string
	Mode  Mode
	// Limit is the number of slots of the lock, from 1 to MaxSlots. It must be 0 unless Mode is
	// Slot. From cluster version 9 on, the requests for a lock can have different limits. No grant
	// then raises the number of slots in use above the limit of any holder.
	Limit uint32
	// Wait is how long the request may stay queued: at most MaxWait, or Forever. If it is 0, the
	// request fails instead of being queued.
	Wait time.Duration
	// Owner identifies the requester within the session. Different owners contend for a lock in the
	// same way as different sessions.
	Owner uint64
	// Reentrant applies if the owner already holds the lock in this mode. The request then
	// increments the reentrancy count of that hold instead of failing. It requires a single name.
	Reentrant bool
	// Delay is the lock-delay, from 0 to MaxLockDelay.
	Delay time.Duration
	// LeaseID is a random ID generated by the client. It is set only for a lease.
	LeaseID session.ID
	// LeaseTTL requests a lease with this TTL, from MinShortLeaseTTL to MaxLeaseTTL. A TTL below
	// MinLeaseTTL requires cluster version 6. If it is 0, the hold ends with the session.
	LeaseTTL time.Duration
	// Value is the initial value of the hold, at most MaxValueLen bytes.
	Value []byte
	// Metadata describes the requester in at most session.MaxMetadata bytes.
	Metadata []byte

	// Priority, Count and Parent require cluster version 3.
	//
	// Priority is the queue priority, from 0 to MaxPriority. Higher priorities are granted first.
	Priority uint8
	// Count is the number of slots to acquire in Slot mode, at most Limit. Zero means 1.
	Count uint32
	// Parent is the token of a hold, in any session, that will not be released until this request
	// and its hold have ended. It is used for deadlock detection. Zero means no parent.
	Parent uint64

	// MinHold is the minimum hold time: how long the locks stay unavailable after the grant, even
	// if the hold is released or its session ends sooner. Zero means no minimum. It requires
	// cluster version 5 and cannot be used with a lease.
	MinHold time.Duration
}

// Release ends the hold with the given token. If the hold was reentered, it only decrements the
// reentrancy count. Name can be any of the hold's lock names.
type Release struct {
	Header
	Request
	Name  string
	Token uint64
}

// Cancel undoes the request of the same session whose sequence number is Target. A queued request
// is removed from its queues, a granted request has its hold released, and a request that has not
// arrived yet will not be executed. Name must be one of the names in that request.
//
// The reply is the outcome of the target. Granted means that the target had been granted and that
// its hold has now ended.
type Cancel struct {
	Header
	Request
	Target uint64
	Name   string
}

// SetValue replaces the value of a hold. The leader of an election uses it to publish a value. If
// the hold is a lease, LeaseID must be set as well.
type SetValue struct {
	Header
	Request
	Name    string
	Token   uint64
	LeaseID session.ID
	Value   []byte
}

// RenewLease extends the deadline of a lease to TTL from now. It never shortens the lease. It
// requires no session and is safe to retry. From cluster version 7 on, it fails during an embargo.
type RenewLease struct {
	Header
	Name  string
	ID    session.ID
	Token uint64
	TTL   time.Duration
}

// ReleaseLease ends a lease. It requires no session and is safe to retry. A retry returns Gone.
type ReleaseLease struct {
	Header
	Name  string
	ID    session.ID
	Token uint64
	// After, if it is not 0, makes this a delayed release, which requires cluster version 6. The ID
	// becomes invalid immediately, but the locks stay unavailable for After, and at most until the
	// deadline of the lease. Reply.Deadline is the end of that time. A lease that is being broken
	// is released without a delay. The maximum is MaxLeaseTTL.
	After time.Duration
}

// TakeLease transfers a lease to a new holder, which generates NewID. The transfer is a grant with
// a new token. It requires no session and is safe to retry.
type TakeLease struct {
	Header
	Name     string
	ID       session.ID
	Token    uint64
	NewID    session.ID
	TTL      time.Duration
	Metadata []byte
}
