package wire

import "time"

// List requests the locks whose names start with a prefix, in bytewise order of name.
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
	Holder  string        `wire:"1024" optional:"true"` // substring of the holder's identity
	HeldFor time.Duration `optional:"true"`             // minimum duration of the hold

	// WithLiveness is true to request the liveness of the holder in each summary.
	WithLiveness bool `optional:"true"`
}

// Type returns [TypeList].
func (*List) Type() Type { return TypeList }

// Summary describes one lock in a ListReply.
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
