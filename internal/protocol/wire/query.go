package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits on queries.
const (
	MaxTokens  = 1000 // tokens per CheckTokens
	MaxEntries = 1000 // list entries per response
)

// CheckTokens requests the status of fencing tokens. It is always linearizable.
type CheckTokens struct {
	ID     uint64       // request ID
	Trace  TraceContext // trace context of the caller
	Tokens []Token      `wire:"1000"` // tokens to check atomically
}

// Type returns [TypeCheckTokens].
func (*CheckTokens) Type() Type { return TypeCheckTokens }

// Token is a fencing token and the lock for which it was granted.
type Token struct {
	Name  string `wire:"512"` // lock name
	Token uint64 // fencing token
}

// TokensReply is the response to CheckTokens.
type TokensReply struct {
	ID     uint64            // request ID
	Index  uint64            // read index
	Clock  time.Duration     // cluster time
	Checks []locktypes.Check `wire:"1000"` // results, in request order
}

// Type returns [TypeTokensReply].
func (*TokensReply) Type() Type { return TypeTokensReply }

// Get requests the state of one lock.
type Get struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Stale bool         // true for a stale read; false for a linearizable read
	Name  string       `wire:"512"` // lock name
	// MaxEntries is the maximum number of holders, and separately of waiters, to return.
	MaxEntries uint64
	// Mode is the mode of a hypothetical request. If it is nonzero, the response explains why that
	// request would have to wait.
	Mode locktypes.Mode `optional:"true"`
	// Limit is the slot limit of the hypothetical request, or 0 for a read-write lock.
	Limit uint32 `optional:"true"`
	// Session is the public ref of a session. If that session is waiting for the lock, the forecast
	// applies to its request.
	Session Ref `optional:"true"`
	// Lease is a lease ID. If it is nonzero, only holders with that ID are returned.
	Lease ID `optional:"true"`
	// WithLiveness is true to request the liveness of each holder and waiter.
	WithLiveness bool `optional:"true"`
	// OmitWaiters is true if the client needs only the number of the waiters.
	OmitWaiters bool `optional:"true"`
}

// Type returns [TypeGet].
func (*Get) Type() Type { return TypeGet }

// Explanation describes why a new request would not be granted immediately.
type Explanation struct {
	Obstacle locktypes.Obstacle // reason that the request would wait
	// Until is the cluster time by which the obstacle will be gone, or 0 if unknown.
	Until time.Duration
	// Elsewhere is the list of other locks that the blocking waiter is waiting for. The blocking
	// waiter is the first queued request that keeps this request from being granted.
	Elsewhere []string `wire:"64,512"`
}

// Forecast estimates the wait time of a request from the durations of recent holds.
type Forecast struct {
	// WaitersAhead is the number of requests ahead in the queue. A request for several slots counts
	// once per slot.
	WaitersAhead uint64
	// Wait is the estimated wait time, or 0 if there is no estimate.
	Wait time.Duration
	// Samples is the number of recent holds used for the estimate, or 0 if there are too few. If
	// samples is nonzero and wait is 0, the current hold has already lasted longer than every
	// sampled hold.
	Samples uint64
	// TypicalHold is the median duration of the recent holds, or 0 if none is recorded.
	TypicalHold time.Duration `optional:"true"`
	// TypicalHoldSamples is the number of holds on which the typical hold is based.
	TypicalHoldSamples uint64 `optional:"true"`
}

// Liveness describes the leader's most recent contact with a client. It is advisory: a holder in
// any state keeps its locks until they expire.
type Liveness struct {
	// State is 0 (unknown), 1 (connected), 2 (unresponsive), 3 (disconnected) or 4 (lease).
	State locktypes.LivenessState
	// KeepAliveAge is the time since the last keepalive. For a lease, it is the time since the
	// grant or the last renewal.
	KeepAliveAge    time.Duration
	DisconnectedFor time.Duration // time since the connection was closed; 0 unless the state is 3
	// ExpiresIn is the time until the session or lease expires if it is not renewed, or 0 if
	// unknown.
	ExpiresIn time.Duration
}

// Holder describes a hold in a query response.
type Holder struct {
	Token uint64 // fencing token of the hold
	// Session is the public ref of the session. It is zero for a lease, and for a hold that only
	// enforces a lock-delay.
	Session   Ref
	Owner     uint64         // owner within the session
	Mode      locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	GrantedAt time.Duration  // cluster time of the grant
	Levels    uint64         // number of times the hold was entered
	Names     []string       `wire:"64,512"` // all locks of the hold
	// Lease is the lease ID, or zero. The ID and the token together authorize renewing and
	// releasing the lease.
	Lease ID
	// ExpiresAt is the cluster time at which the lease or lock-delay ends, or 0 if the hold lasts
	// as long as its session.
	ExpiresAt time.Duration
	// EndReason is nonzero if the hold has ended and only its lock-delay keeps the lock
	// unavailable.
	EndReason locktypes.EndReason
	Value     []byte `wire:"65536"` // value of the hold
	Metadata  []byte `wire:"4096"`  // metadata of the holder

	Slots    []uint32 `wire:"1024" optional:"true"` // slot numbers, from 1; may be truncated
	BrokenBy string   `wire:"256" optional:"true"`  // operator name, for a break
	Reason   string   `wire:"1024" optional:"true"` // reason for the break
	// BreakDeadline is the cluster time at which the grace period ends, or 0 if the hold is not
	// being broken.
	BreakDeadline time.Duration `optional:"true"`

	// Account is the authenticated identity of the holder. It is empty without access rules.
	Account string `wire:"64" optional:"true"`
	// OperatorAccount is the authenticated identity of the operator, for a break.
	OperatorAccount string   `wire:"64" optional:"true"`
	Liveness        Liveness `optional:"true"` // set if the request specified with_liveness
	// Retained is the end reason of a hold that remains only for its minimum hold time, or 0 for
	// any other hold.
	Retained locktypes.EndReason `optional:"true"`
	// IsKey is true if the hold is a key; see UpdateKeys. If a key does not expire, expires_at is
	// 0.
	IsKey bool `optional:"true"`
	// Restored is true if the hold is a key from before a restore.
	Restored bool `optional:"true"`
	// Result is the holder's report on its work, if the hold is retained.
	Result locktypes.WorkResult `optional:"true"`
	// Worked is the time from the grant until the hold was retained, or 0 if it is not retained or
	// that time is unknown.
	Worked time.Duration `optional:"true"`
	// Shards is the number of shards that a member of a pool keeps, without those that are moving.
	Shards uint32 `optional:"true"`
	// PoolCount is the count of the pool that has granted the hold, as in its outcome.
	PoolCount uint32 `optional:"true"`
}

// Waiter describes a queued request in a query response.
type Waiter struct {
	Session   Ref            // public session ref
	Seq       uint64         // seq of the Acquire
	Owner     uint64         // owner within the session
	Mode      locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	QueuedAt  time.Duration  // cluster time at which the wait started
	Deadline  time.Duration  // cluster time of the timeout; 2^63-1 if none
	Names     []string       `wire:"64,512"`   // all requested locks
	Value     []byte         `wire:"65536"`    // value to set when granted
	Metadata  []byte         `wire:"4096"`     // metadata of the waiter
	Priority  uint8          `optional:"true"` // queue priority
	SlotCount uint32         `optional:"true"` // number of requested slots

	// Account is the authenticated identity of the waiter. It is empty without access rules.
	Account  string   `wire:"64" optional:"true"`
	Liveness Liveness `optional:"true"` // set if the request specified with_liveness
	// Standby is true if the request is for a run of a job that another run's success would skip.
	Standby bool `optional:"true"`
}

// Lock describes a lock in a query response.
type Lock struct {
	Name            string               `wire:"512"` // lock name
	Limit           uint32               // number of slots; 0 for a read-write lock
	HolderCount     uint64               // number of holds that occupy the lock
	WaiterCount     uint64               // number of waiters
	Floor           uint64               // lowest token among the holders as of the last grant
	NewestToken     uint64               // newest fencing token
	PreviousHold    locktypes.HoldEnd    // end reason and token of the last hold
	Holders         []Holder             `wire:"1000"`     // first holders, in token order
	Waiters         []Waiter             `wire:"1000"`     // first waiters, in queue order
	LimitOverridden bool                 `optional:"true"` // true if SetSlots set the limit
	PreviousResult  locktypes.WorkResult `optional:"true"` // result of the work under the last hold
	// Pool is zero unless the lock is a pool. The holders of a pool are its members.
	Pool locktypes.PoolStatus `optional:"true"`
}

// LockReply is the response to Get. Holders and waiters that do not fit in a frame are omitted, but
// are included in the counts.
type LockReply struct {
	ID          uint64        // request ID
	Index       uint64        // read index, or the applied index for a stale read
	Clock       time.Duration // cluster time
	Age         time.Duration // maximum age of the data in a stale read
	Found       bool          // false if the lock has no holder, waiter or lock-delay
	Lock        Lock          // the lock; zero if not found
	Explanation Explanation   `optional:"true"` // set if Get specified a mode

	Forecast Forecast `optional:"true"` // set if Get specified a mode
}

// Type returns [TypeLockReply].
func (*LockReply) Type() Type { return TypeLockReply }

// Status requests a node's local view of its status.
type Status struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
}

// Type returns [TypeStatus].
func (*Status) Type() Type { return TypeStatus }

// StatusReply is the response to Status.
type StatusReply struct {
	ID       uint64        // request ID
	Index    uint64        // the node's applied index
	Clock    time.Duration // cluster time
	Node     uint64        // ID of the responding node
	Leader   uint64        // node ID of the leader; 0 if unknown
	Term     uint64        // Raft term
	Commit   uint64        // the node's commit index
	Locks    uint64        // number of locks
	Sessions uint64        // number of live sessions
	Agent    string        `wire:"128"` // name and version of the server software

	// ClusterVersion is the version of the rules by which nodes apply commands.
	ClusterVersion uint64 `optional:"true"`
	// UpgradeBlockers is the list of nodes that prevent a cluster version upgrade, each with a
	// reason.
	UpgradeBlockers []string `wire:"64,256" optional:"true"`
	// Budgets is the node's resource usage.
	Budgets []Budget `wire:"32" optional:"true"`
	// Identities is the caller's usage and quotas. A caller that may see all locks gets the entries
	// of all identities.
	Identities []IdentityUsage `wire:"1000" optional:"true"`

	// HTTP is the HTTP listen address, prefixed with "https://" if it requires TLS. It may also be
	// "off" or empty.
	HTTP string `wire:"256" optional:"true"`

	// EmbargoRemaining is the time until a restored cluster starts granting locks again, or 0 if
	// the cluster is granting locks.
	EmbargoRemaining time.Duration `optional:"true"`
	// Removed is true if the node was removed from its cluster, so that its state is outdated.
	Removed bool `optional:"true"`
}

// Type returns [TypeStatusReply].
func (*StatusReply) Type() Type { return TypeStatusReply }

// IdentityUsage reports the usage and quotas of an identity in the node's access rules.
type IdentityUsage struct {
	Name  string `wire:"64"` // identity name
	Used  Quota  // current usage
	Limit Quota  // quotas; 0 means unlimited
}

// Quota holds the resource counts or limits of an identity.
type Quota struct {
	Sessions uint32 // open sessions
	Holds    uint32 // session holds and leases; waits also count toward this limit
	Waits    uint32 // queued requests
	// Requests is the number of requests per second. Commands are counted across the cluster, and
	// reads only on the responding node.
	Requests uint32

	Connections uint32 // connections to the responding node
}

// Budget reports a node's usage of one limited resource.
type Budget struct {
	// Name is the resource: state, connections, handshakes, buffers, commands or keepalives. Later
	// versions may add others.
	Name  string `wire:"64"`
	Used  uint64 // current usage, in bytes or as a count
	Limit uint64 // limit, in the same unit
	// Consumers is the list of top consumers, if available: sessions, then hosts, then lock name
	// prefixes, each in descending order of usage. The three groups overlap.
	Consumers []BudgetConsumer `wire:"16"`
}

// BudgetConsumer reports the part of a budget that one session, host or lock name prefix uses.
type BudgetConsumer struct {
	Used     uint64 // amount used
	Session  Ref    // public session ref; zero if the consumer is not a session
	Metadata []byte `wire:"4096"` // metadata of the session
	// Host is the remote address if the budget is "connections". For other budgets, it is the host
	// name that clients report.
	Host   string `wire:"256"`
	Prefix string `wire:"512"` // lock name prefix
}
