package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A Mode is the way in which a lock is held or requested: exclusive, shared or as a semaphore slot.
//
// The values are [ModeExclusive], [ModeShared] and [ModeSlot].
type Mode = locktypes.Mode

// Lock modes.
const (
	ModeExclusive = locktypes.Exclusive
	ModeShared    = locktypes.Shared
	ModeSlot      = locktypes.Slot
)

// An EndReason is the reason a hold ended.
//
// The values are [EndUnknown], [EndReleased], [EndClosed], [EndExpired], [EndBroken],
// [EndHandedOver] and [EndForgotten].
type EndReason = locktypes.EndReason

// Reasons for the end of a hold.
const (
	EndUnknown    = locktypes.NotEnded   // not ended, or no previous hold is known
	EndReleased   = locktypes.Released   // the holder released it
	EndClosed     = locktypes.Closed     // its session was closed
	EndExpired    = locktypes.Expired    // its session or lease expired
	EndBroken     = locktypes.Broken     // an operator broke it
	EndHandedOver = locktypes.HandedOver // it was handed over, or its lease was taken over
	EndForgotten  = locktypes.Forgotten  // a restore from a snapshot discarded its session
)

// Validity is the status of a fencing token, as reported by [Client.CheckToken].
//
// The values are [TokenValid], [TokenStale] and [TokenFree].
type Validity = locktypes.Validity

// Token statuses.
const (
	TokenValid = locktypes.Valid // the token belongs to a current holder
	TokenStale = locktypes.Stale // the lock is held with other tokens
	TokenFree  = locktypes.Free  // the lock is not held
)

// A NamedToken is a fencing token and the name of the lock it was granted for.
type NamedToken struct {
	Name  string
	Token uint64
}

// Check is the result of [Client.CheckToken].
type Check struct {
	Validity Validity
	Newest   uint64 // token of the lock's latest grant, or 0 if there is none
	Floor    uint64 // lowest token that a resource should accept; see [Lock.Floor]
}

// Person describes the client process that owns a hold, a queued request or a session. The client
// reports these values itself, and the cluster does not verify them.
type Person struct {
	Identity string
	Host     string
	PID      int
}

// Origin contains the details that help to trace a hold, a queued request or a session to its
// source. Each field is empty if it is unknown.
type Origin struct {
	// Program is the name of the client's program, as reported by the client.
	Program string

	// Account is the client's authenticated identity. Unlike the other details, it is verified by
	// the cluster. It is empty if the cluster has no access rules.
	Account string

	// TraceID is the hexadecimal ID of the trace in which the client made the request.
	TraceID string

	// Candidate reports whether the request campaigns in an election, or is for a shard or the
	// membership of a pool.
	Candidate bool
}

// Holder describes one hold of a lock.
type Holder struct {
	Person
	Token   uint64
	Session SessionID // zero for a lease
	Owner   uint64    // distinguishes callers within the session
	Mode    Mode

	// Since is the age of the hold at the time of the read. It is not a timestamp.
	Since time.Duration

	Levels int      // re-entry depth, starting at 1
	Names  []string // all locks in this hold
	Lease  LeaseID  // zero unless the hold is a lease

	// Left is the time remaining until the lease or the lock-delay expires, or 0 if the hold has
	// neither.
	Left time.Duration

	// Ended is the reason the hold ended, or [EndUnknown] if it is active. An ended hold is listed
	// as long as its lock-delay keeps the lock unavailable.
	Ended EndReason

	// Retained is the reason the hold ended if it remains only for its minimum hold time, and
	// [EndUnknown] otherwise. Such a hold is listed as a lease that no client renews. See
	// [AtLeast].
	Retained EndReason

	// Result is the outcome of the work under a retained hold, and Worked is the duration of that
	// work. Both are zero for other holds.
	Result Result
	Worked time.Duration

	Value    []byte
	Metadata []byte       // encoded form of Person, as sent by the holder
	Slots    []int        // semaphore slots, numbered from 0
	Broken   *BrokenError // nil unless a break is pending

	Origin   Origin
	Liveness Liveness // set only by [WithLiveness] and [Client.Explain]

	// IsKey reports whether the hold is a key: a lease that a gateway holds for a Redis or
	// Kubernetes client. A key cannot be used with [Client.Lease]. If it does not expire, Left is
	// 0.
	IsKey bool

	// KeyDeadline is the cluster time at which a key expires, or [NoExpiry]. It is 0 for other
	// holds. See [KeyUpdate].
	KeyDeadline time.Duration

	// Restored reports whether the hold is a key from before a restore, which cannot be renewed.
	Restored bool

	// Shards is the number of shards that a member of a pool keeps, without those that are moving.
	Shards int

	// PoolCount is [Lock.PoolCount] if a pool has granted the hold.
	PoolCount int
}

// Waiter describes a queued request.
type Waiter struct {
	Person
	Session SessionID
	Owner   uint64 // distinguishes callers within the session
	Mode    Mode

	// Since is how long the request had been waiting at the time of the read. It is not a
	// timestamp.
	Since time.Duration

	// Left is the time remaining until the request times out, or 0 if it waits indefinitely.
	Left time.Duration

	Names    []string // all locks in this request
	Value    []byte
	Metadata []byte
	Priority int
	Count    int // slots requested

	// Standby reports that the request is for a run of a job that another run's success would skip.
	Standby bool

	SessionIndex uint64 // log index at which the session was opened
	Seq          uint64 // sequence number of the request within its session

	Origin   Origin
	Liveness Liveness // set only by [WithLiveness] and [Client.Explain]
}

// LockInfo is the state of a lock, as returned by [Client.Get].
type LockInfo struct {
	Name       string
	Slots      int           // size of the semaphore; 0 for a read-write lock
	Fixed      bool          // an operator overrode Slots with SetSlots
	Held       int           // number of holds that block other requests
	Waiting    int           // number of queued requests
	Floor      uint64        // lowest token that a resource should accept; see [Lock.Floor]
	Newest     uint64        // token of the latest grant
	Last       Previous      // most recently ended hold
	LastResult Result        // result of the work under that hold, without its message
	Holders    []Holder      // sorted by token; truncated to the Limit option
	Waiters    []Waiter      // in queue order; truncated to the Limit option
	Index      uint64        // log index at which the state was read
	Age        time.Duration // for a stale read, the maximum age of the state
	Pool       *PoolStatus   // nil unless the lock is a pool, whose holders are its members
}

// Node describes a member of the cluster.
type Node struct {
	ID      uint64
	Name    string
	Address string // client address, as host:port
	Voter   bool
	Leader  bool
}

// Status is the state of one node, as returned by [Client.Status].
type Status struct {
	Node     uint64        // node ID
	Name     string        // empty if the node is not in its own member list
	Agent    string        // software name and version
	Leader   uint64        // node ID of the leader, or 0 if unknown
	Term     uint64        // Raft term
	Commit   uint64        // index of the last committed log entry
	Applied  uint64        // index of the last applied log entry
	Locks    uint64        // number of locks in use
	Sessions uint64        // number of open sessions
	Clock    time.Duration // cluster time

	// ClusterVersion is the version of the rules by which the nodes apply commands. The cluster
	// raises it once all members support the next version.
	ClusterVersion uint64

	// HeldBackBy lists the members that prevent raising ClusterVersion, each with the reason. It is
	// empty if there are none.
	HeldBackBy string

	// Usage is the node's resource usage.
	Usage *Usage

	// Cluster and Incarnation are the hexadecimal IDs of the node's cluster. The incarnation is a
	// random ID that changes when the cluster is restored or recovered. Each ID is empty until the
	// node has received it.
	Cluster     string
	Incarnation string

	// HTTP is the listen address of the node's HTTP port, or "off". Its host can be a loopback or
	// wildcard address, and it starts with "https://" if the port requires TLS.
	HTTP string

	// GrantsIn is the time remaining until a restored or recovered cluster starts granting locks.
	// It is zero if the cluster grants them now.
	GrantsIn time.Duration

	// Removed is true if the node was removed from its cluster. The other fields are then out of
	// date.
	Removed bool
}

// A description is decoded client metadata.
type description wire.Metadata

// decodeDescription returns the zero value if the metadata uses a custom format, which the protocol
// allows.
func decodeDescription(metadata []byte) description {
	m, _ := wire.DecodeMetadata(metadata)
	return description(m)
}

func (d description) person() Person {
	return Person{Identity: d.Identity, Host: d.Host, PID: int(d.PID)}
}

// origin combines d with the account that the cluster reported.
func (d description) origin(account string) Origin {
	origin := Origin{Program: d.Program, Account: account, Candidate: d.Candidate}
	if span := decodeTrace(d.Trace); span.HasTraceID() {
		origin.TraceID = span.TraceID().String()
	}
	return origin
}

func newLockInfo(r *wire.LockReply) LockInfo {
	l := &r.Lock
	info := LockInfo{
		Name:       l.Name,
		Slots:      int(l.Limit),
		Fixed:      l.LimitOverridden,
		Held:       int(l.HolderCount),
		Waiting:    int(l.WaiterCount),
		Floor:      l.Floor,
		Newest:     l.NewestToken,
		Last:       Previous(l.PreviousHold),
		LastResult: l.PreviousResult.After(l.PreviousHold.How),
		Index:      r.Index,
		Age:        r.Age,
	}
	if l.Pool.Name != "" {
		info.Pool = new(l.Pool)
	}
	info.Holders, info.Waiters = slices.Grow(info.Holders, len(l.Holders)), slices.Grow(info.Waiters, len(l.Waiters))
	for _, h := range l.Holders {
		d := decodeDescription(h.Metadata)
		holder := Holder{
			Person:    d.person(),
			Token:     h.Token,
			Session:   SessionID(h.Session.Public()),
			Owner:     h.Owner,
			Mode:      h.Mode,
			Since:     max(r.Clock-h.GrantedAt, 0),
			Levels:    int(h.Levels),
			Names:     h.Names,
			Lease:     LeaseID(h.Lease),
			Ended:     h.EndReason,
			Retained:  h.Retained,
			Result:    h.Result.After(h.Retained),
			Worked:    h.Worked,
			Value:     h.Value,
			Metadata:  h.Metadata,
			Origin:    d.origin(h.Account),
			Liveness:  Liveness(h.Liveness),
			Shards:    int(h.Shards),
			PoolCount: int(h.PoolCount),
		}
		if h.ExpiresAt != 0 {
			holder.Left = max(h.ExpiresAt-r.Clock, 0)
		}
		if h.IsKey {
			holder.IsKey = true
			holder.KeyDeadline = cmp.Or(h.ExpiresAt, NoExpiry)
			holder.Restored = h.Restored
		}
		for _, n := range h.Slots {
			holder.Slots = append(holder.Slots, int(n)-1)
		}
		if h.BreakDeadline != 0 {
			holder.Broken = &BrokenError{
				By:      h.BrokenBy,
				Account: h.OperatorAccount,
				Reason:  h.Reason,
				Until:   time.Now().Add(max(h.BreakDeadline-r.Clock, 0)),
			}
		}
		info.Holders = append(info.Holders, holder)
	}
	for _, w := range l.Waiters {
		d := decodeDescription(w.Metadata)
		waiter := Waiter{
			Person:       d.person(),
			Session:      SessionID(w.Session.Public()),
			Owner:        w.Owner,
			Mode:         w.Mode,
			Since:        max(r.Clock-w.QueuedAt, 0),
			Names:        w.Names,
			Value:        w.Value,
			Metadata:     w.Metadata,
			Priority:     int(w.Priority),
			Count:        int(w.SlotCount),
			Standby:      w.Standby,
			SessionIndex: w.Session.Index,
			Seq:          w.Seq,
			Origin:       d.origin(w.Account),
			Liveness:     Liveness(w.Liveness),
		}
		if w.Deadline != wire.Forever {
			waiter.Left = max(w.Deadline-r.Clock, 0)
		}
		info.Waiters = append(info.Waiters, waiter)
	}
	return info
}
