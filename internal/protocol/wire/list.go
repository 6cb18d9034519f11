package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// List requests the locks whose names start with a prefix, in bytewise order of name. The response
// omits the locks that the caller may not see.
type List struct {
	ID     uint64       // request ID
	Trace  TraceContext // trace context of the caller
	Stale  bool         // true for a stale read; false for a linearizable read
	Prefix string       `wire:"512"` // name prefix; empty matches all locks
	// After is the name after which the listing starts. To get the next page, use the last name in
	// the previous response, or the field `next` of that response.
	After string `wire:"512"`
	Limit uint64 // maximum number of locks; 0 means 1000

	// FilterByHolder is true to return only locks with a holder that matches all of the following
	// filters. Each summary then describes that holder.
	FilterByHolder bool `optional:"true"`
	// Host is the holder's host name, with or without the domain. An empty string matches any host.
	Host    string        `wire:"256" optional:"true"`
	Holder  string        `wire:"1024" optional:"true"` // substring of the holder's identity, ignoring case
	HeldFor time.Duration `optional:"true"`             // minimum duration of the hold

	// WithLiveness is true to request the liveness of the holder in each summary.
	WithLiveness bool `optional:"true"`
	// WithHolder is true to describe the oldest active holder of each lock.
	WithHolder bool `optional:"true"`
	// Search is a text that the lock name must contain, ignoring case. An empty string matches all
	// names.
	Search string `wire:"512" optional:"true"`
	// Delimiter is the separator for grouping, or empty. Locks whose names contain it after the
	// prefix are returned as one summary per group. The name of a group ends with the first such
	// delimiter. If `after` is the name of a group, the listing starts after all locks of that
	// group.
	Delimiter string `wire:"512" optional:"true"`
}

// Type returns [TypeList].
func (*List) Type() Type { return TypeList }

// Summary describes one lock, or one group of locks, in a ListReply. For a group, the counts are
// totals, and `held_for` is the duration of the oldest active hold.
type Summary struct {
	Name        string `wire:"512"` // lock name
	Limit       uint32 // number of slots; 0 for a read-write lock
	HolderCount uint64 // number of holds that occupy the lock
	WaiterCount uint64 // number of waiters
	NewestToken uint64 // newest fencing token

	HeldFor  time.Duration `optional:"true"`             // hold duration of the matching holder
	Metadata []byte        `wire:"4096" optional:"true"` // metadata of the matching holder

	Session  Ref      `optional:"true"`           // public session ref of that holder; zero for a lease
	Account  string   `wire:"64" optional:"true"` // authenticated identity of that holder
	Liveness Liveness `optional:"true"`           // set if the request specified with_liveness

	Token    uint64 `optional:"true"` // fencing token of that holder; 0 if no holder is described
	Breaking bool   `optional:"true"` // true if a break of that hold is pending

	GroupSize uint64 `optional:"true"` // number of locks in the group; 0 for a single lock
	Partial   bool   `optional:"true"` // true if the node stopped counting the group at its limit

	// Retained is the end reason of that hold if it remains only for its minimum hold time, or 0.
	Retained locktypes.EndReason  `optional:"true"`
	Result   locktypes.WorkResult `optional:"true"` // the holder's report, if the hold is retained

	IsPool bool `optional:"true"` // true if the lock is a pool, whose holders are its members
}

// ListReply is the response to List.
type ListReply struct {
	ID    uint64        // request ID
	Index uint64        // read index, or the applied index for a stale read
	Clock time.Duration // cluster time
	Age   time.Duration // maximum age of the data in a stale read
	More  bool          // true if more locks follow
	Locks []Summary     `wire:"1000"` // locks, ordered by name

	// Next is the last name that the node scanned. If this name sorts after the last returned lock,
	// the client requests the next page starting after this name.
	Next     string `wire:"512" optional:"true"`
	Filtered bool   `optional:"true"` // true if the node applied the holder filters
	Searched bool   `optional:"true"` // true if the node applied the search
	Grouped  bool   `optional:"true"` // true if the node applied the delimiter
}

// Type returns [TypeListReply].
func (*ListReply) Type() Type { return TypeListReply }

// GetSession requests one session.
type GetSession struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Stale bool         // true for a stale read; false for a linearizable read
	// Session is the ref of the session. A ref with index 0 selects the live session that has the
	// ref's ID as its private or public ID.
	Session Ref
	// WithLiveness is true to request the liveness of the session.
	WithLiveness bool `optional:"true"`
	// WithLocks is true to request the holds and the queued requests of the session.
	WithLocks bool `optional:"true"`
}

// Type returns [TypeGetSession].
func (*GetSession) Type() Type { return TypeGetSession }

// ListSessions requests the live sessions, in the order in which they were opened.
type ListSessions struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Stale bool         // true for a stale read; false for a linearizable read
	After uint64       // index of the last session of the previous page
	Limit uint64       // maximum number of sessions; 0 means 1000
	// WithLiveness is true to request the liveness of each session.
	WithLiveness bool `optional:"true"`
}

// Type returns [TypeListSessions].
func (*ListSessions) Type() Type { return TypeListSessions }

// Session describes a session in a query response.
type Session struct {
	Ref      Ref           // public session ref
	TTL      time.Duration // session TTL
	Grace    time.Duration // disconnect grace period
	Metadata []byte        `wire:"4096"` // metadata passed to Open

	// Account is the authenticated identity of the session. It is empty without access rules.
	Account  string   `wire:"64" optional:"true"`
	Liveness Liveness `optional:"true"` // set if the request specified with_liveness

	LocksListed bool          `optional:"true"`             // true if the node applied with_locks
	Holds       []SessionLock `wire:"1000" optional:"true"` // first holds, oldest first
	Waits       []SessionLock `wire:"1000" optional:"true"` // first queued requests, oldest first
	MoreLocks   bool          `optional:"true"`             // true if holds or waits were omitted
}

// SessionLock describes a hold or a queued request of a session.
type SessionLock struct {
	Names []string       `wire:"64,512"` // all locks of the hold or request
	Token uint64         // fencing token; 0 for a queued request
	Mode  locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Since time.Duration  // cluster time of the grant, or of the start of the wait
}

// SessionReply is the response to GetSession and ListSessions. For GetSession, it contains at most
// one session.
type SessionReply struct {
	ID       uint64        // request ID
	Index    uint64        // read index, or the applied index for a stale read
	Clock    time.Duration // cluster time
	Age      time.Duration // maximum age of the data in a stale read
	More     bool          // true if more sessions follow
	Sessions []Session     `wire:"1000"` // sessions, oldest first
}

// Type returns [TypeSessionReply].
func (*SessionReply) Type() Type { return TypeSessionReply }
