package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// UpdateKeys atomically checks the state of locks and changes their keys. A key is a lease that a
// gateway holds for a client of another protocol. If the outcome is OK, its token is that of the
// first key that was put, and the others have consecutive tokens. Any other outcome means that
// nothing changed.
type UpdateKeys struct {
	ID       uint64       // request ID
	Trace    TraceContext // trace context of the caller
	Request  Request      // session and sequence number
	Keys     []KeyUpdate  `wire:"64"`   // one or more updates with distinct names
	Metadata []byte       `wire:"1024"` // holder description for new keys; see Metadata
	// Guard keeps the request from taking effect late. If it is set, the frame type must be 0x2b.
	Guard locktypes.KeyGuard `optional:"true"`
}

// Type returns [TypeUpdateKeys].
func (*UpdateKeys) Type() Type { return TypeUpdateKeys }

// KeyUpdate is the expected state of one lock, and the change to make to its key.
type KeyUpdate struct {
	Name  string `wire:"512"` // lock name
	InUse bool   // true if the lock is expected to be in use
	Token uint64 // token of the expected hold; 0 accepts any use of the lock except a key
	// Deadline is the cluster time at which that hold is expected to expire, or 0 for any time. It
	// is 2^63-1 for a key that does not expire. Without a guard, it is required to shorten a key.
	Deadline time.Duration
	Action   locktypes.KeyAction // 0: check, 1: put, 2: renew, 3: delete, 4: confirm, 5: extend, 6: trim
	TTL      time.Duration       // TTL for put, renew and extend; 2^63-1 for no expiry
	Value    []byte              `wire:"2048"`     // value for put and renew
	Revision uint64              `optional:"true"` // expected revision of the key, if the request has a guard
}

// ReadKey requests the state of one lock from the leader. The leader first waits for the guarded
// changes of that lock that are in flight. A follower relays the request.
type ReadKey struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // lock name
	// Earlier lists the states of other locks that the caller has read.
	Earlier []KeyVersion `wire:"64"`
	// Stale is true to read the leader's state without a read index. A guarded change that expects
	// that state then confirms it.
	Stale bool
}

// Type returns [TypeReadKey].
func (*ReadKey) Type() Type { return TypeReadKey }

// KeyVersion identifies a KeyState.
type KeyVersion struct {
	Name     string        `wire:"512"` // lock name
	InUse    bool          // true if the lock was in use
	Token    uint64        // token of the first hold
	Deadline time.Duration // deadline of the key; 0 accepts any
}

// KeyReply is the response to ReadKey.
type KeyReply struct {
	ID      uint64             // request ID
	Term    uint64             // Raft term of the leader
	Uptime  time.Duration      // the leader's monotonic time, which is comparable only within the term
	Changed bool               // true if one of the earlier states is outdated
	Key     locktypes.KeyState // state of the lock
}

// Type returns [TypeKeyReply].
func (*KeyReply) Type() Type { return TypeKeyReply }
