package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits of what is read in one piece.
const (
	TokensMax = 1000 // tokens of one CheckTokens
	MostMax   = 1000 // entries of one reply
)

// CheckTokens asks what tokens are worth, always linearizably.
type CheckTokens struct {
	ID     uint64       // of the request
	Trace  TraceContext // of the caller
	Tokens []Token      `wire:"1000"` // what to check, all at one moment
}

// Type returns [TypeCheckTokens].
func (*CheckTokens) Type() Type { return TypeCheckTokens }

// Token is a token and the name it was granted for.
type Token struct {
	Name  string `wire:"512"` // of the lock
	Token uint64 // its token
}

// TokensReply answers CheckTokens.
type TokensReply struct {
	ID     uint64            // of the request
	Index  uint64            // read index
	Clock  time.Duration     // cluster time
	Checks []locktypes.Check `wire:"1000"` // in the order of the request
}

// Type returns [TypeTokensReply].
func (*TokensReply) Type() Type { return TypeTokensReply }

// Get asks for one lock.
type Get struct {
	ID    uint64         // of the request
	Trace TraceContext   // of the caller
	Stale bool           // true: as the node knows it, at once; false: linearizable
	Name  string         `wire:"512"` // of the lock
	Most  uint64         // how many holders, and how many waiters, to tell
	Mode  locktypes.Mode `optional:"true"` // not 0: tell too what would keep a request of this mode from being granted now
	Limit uint32         `optional:"true"` // slots of that request; 0: a read-write lock
	Life  Life           `optional:"true"` // of a session, with its public id: if it waits for the lock, that is the request that is meant
	Lease ID             `optional:"true"` // not zero: return only the holders with this lease ID. Older nodes ignore it
}

// Type returns [TypeGet].
func (*Get) Type() Type { return TypeGet }

// Why tells what would keep a request that came now from being granted.
type Why struct {
	Obstacle  locktypes.Obstacle // 0: not told, 1: nothing, 2: no grants after a restore, 3: another kind of lock, 4: holders, 5: a lock-delay, 6: waiters before it
	Until     time.Duration      // cluster time at which it ends at the latest; 0: not known
	Elsewhere []string           `wire:"64,512"` // other names that the first of those waiters waits for
}

// Forecast tells how long that request will wait, if holds take as long as they did lately.
type Forecast struct {
	Ahead uint64        // how many requests stand before it, each counted as often as the slots that it wants
	Wait  time.Duration // 0: nobody can tell
	Holds uint64        // how many there were lately; 0: too few. Without a wait: the lock is held for longer than any of them took
}

// Holder is a hold as readers see it.
type Holder struct {
	Token    uint64         // of the hold
	Life     Life           // of the session, with its public id; zero for a lease, and for nobody's hold
	Owner    uint64         // within the session
	Mode     locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Since    time.Duration  // cluster time of the grant
	Levels   uint64         // how often it was entered
	Names    []string       `wire:"64,512"` // all it holds
	Lease    ID             // id of the lease, or zero. The token with it is what renews and releases the lease
	Until    time.Duration  // cluster time at which the lease, or the lock-delay, ends; 0: with the session
	Ended    locktypes.How  // not 0: it has ended, only its lock-delay keeps the lock taken
	Value    []byte         `wire:"65536"` // as it was set
	Metadata []byte         `wire:"4096"`  // as it was set

	Slots    []uint32      `wire:"1024" optional:"true"` // numbers of its slots, from 1; the first of them
	BrokenBy string        `wire:"256" optional:"true"`  // somebody breaks the hold
	Reason   string        `wire:"1024" optional:"true"` // why
	Ends     time.Duration `optional:"true"`             // cluster time at which its grace is over; 0: nobody breaks it
}

// Waiter is a wait as readers see it.
type Waiter struct {
	Life     Life           // of the session, with its public id
	Seq      uint64         // of its Acquire
	Owner    uint64         // within the session
	Mode     locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Since    time.Duration  // cluster time since which it waits
	Until    time.Duration  // cluster time until which it waits; 2^63-1: forever
	Names    []string       `wire:"64,512"`   // all it waits for
	Value    []byte         `wire:"65536"`    // as it will be set
	Metadata []byte         `wire:"4096"`     // as it was set
	Priority uint8          `optional:"true"` // see Acquire
	Count    uint32         `optional:"true"` // of the slots that it wants
}

// Lock is a lock as readers see it.
type Lock struct {
	Name    string           `wire:"512"` // of the lock
	Limit   uint32           // its slots; 0: a read-write lock
	Held    uint64           // how many holds keep others out
	Queue   uint64           // how many wait
	Floor   uint64           // lowest token held at the last grant
	Newest  uint64           // newest token
	Last    locktypes.Ending // how the last hold that ended did so
	Holders []Holder         `wire:"1000"`     // the first of them, by token
	Waiters []Waiter         `wire:"1000"`     // the first of them, in their order
	Fixed   bool             `optional:"true"` // limit was set by SetSlots
}

// LockReply answers Get. Holders and waiters that would not fit into a frame are left out; held and queue count them.
type LockReply struct {
	ID    uint64        // of the request
	Index uint64        // read index; of a stale read: what the node has applied
	Clock time.Duration // cluster time
	Age   time.Duration // of a stale read: the state may be this old
	Found bool          // false: nobody holds it, nobody waits for it, no lock-delay runs
	Lock  Lock          // empty if not found
	Why   Why           `optional:"true"` // if Get asked for it

	Forecast Forecast `optional:"true"` // the same
}

// Type returns [TypeLockReply].
func (*LockReply) Type() Type { return TypeLockReply }

// List asks for the locks whose names begin with a prefix, in the order of their names (by bytes).
type List struct {
	ID     uint64       // of the request
	Trace  TraceContext // of the caller
	Stale  bool         // true: as the node knows it, at once; false: linearizable
	Prefix string       `wire:"512"` // of the names; empty: all
	After  string       `wire:"512"` // begin behind this name: the last one of the reply before, or its next
	Most   uint64       // how many to tell

	Select  bool          `optional:"true"`             // only locks with a holder to whom all of what follows applies, and tell of him
	Host    string        `wire:"256" optional:"true"`  // he named this machine, with or without its domain; empty: any
	Holder  string        `wire:"1024" optional:"true"` // is part of how he names himself
	HeldFor time.Duration `optional:"true"`             // at least so long
}

// Type returns [TypeList].
func (*List) Type() Type { return TypeList }

// Summary is one line of a list.
type Summary struct {
	Name   string `wire:"512"` // of the lock
	Limit  uint32 // its slots; 0: a read-write lock
	Held   uint64 // how many holds keep others out
	Queue  uint64 // how many wait
	Newest uint64 // newest token

	HeldFor  time.Duration `optional:"true"`             // by the first holder that was selected
	Metadata []byte        `wire:"4096" optional:"true"` // his
}

// ListReply answers List.
type ListReply struct {
	ID    uint64        // of the request
	Index uint64        // read index; of a stale read: what the node has applied
	Clock time.Duration // cluster time
	Age   time.Duration // of a stale read: the state may be this old
	More  bool          // there are more behind the last one
	Locks []Summary     `wire:"1000"` // in the order of their names

	Next     string `wire:"512" optional:"true"` // go on behind this name if it comes after that of the last lock: others were looked at
	Selected bool   `optional:"true"`            // the node knows what Select means
}

// Type returns [TypeListReply].
func (*ListReply) Type() Type { return TypeListReply }

// GetSession asks for one session.
type GetSession struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
	Stale bool         // true: as the node knows it, at once; false: linearizable
	Life  Life         // which one; with index 0: the living one with this id, or this public id
}

// Type returns [TypeGetSession].
func (*GetSession) Type() Type { return TypeGetSession }

// ListSessions asks for the living sessions, in the order in which they were opened.
type ListSessions struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
	Stale bool         // true: as the node knows it, at once; false: linearizable
	After uint64       // begin behind the life of this index: the last one of the reply before
	Most  uint64       // how many to tell
}

// Type returns [TypeListSessions].
func (*ListSessions) Type() Type { return TypeListSessions }

// Session is a session as readers see it.
type Session struct {
	Life     Life          // its name, with its public id
	TTL      time.Duration // as it was opened
	Grace    time.Duration // as it was opened
	Metadata []byte        `wire:"4096"` // as it was opened
}

// SessionReply answers GetSession, with one session or none, and ListSessions.
type SessionReply struct {
	ID       uint64        // of the request
	Index    uint64        // read index; of a stale read: what the node has applied
	Clock    time.Duration // cluster time
	Age      time.Duration // of a stale read: the state may be this old
	More     bool          // there are more behind the last one
	Sessions []Session     `wire:"1000"` // in the order in which they were opened
}

// Type returns [TypeSessionReply].
func (*SessionReply) Type() Type { return TypeSessionReply }

// Status asks a node how it is, by its own knowledge.
type Status struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
}

// Type returns [TypeStatus].
func (*Status) Type() Type { return TypeStatus }

// History asks a node who held a lock before, by its own knowledge.
type History struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
	Name  string       `wire:"512"` // of the lock
}

// Type returns [TypeHistory].
func (*History) Type() Type { return TypeHistory }

// HistoryReply answers History.
type HistoryReply struct {
	ID    uint64        // of the request
	Index uint64        // what the node has applied
	Reach time.Duration // how far back all holds are told: those that ended earlier may be missing
	Holds []PastHold    `wire:"1000"` // in the order in which they ended, and then those that have not, by token
}

// Type returns [TypeHistoryReply].
func (*HistoryReply) Type() Type { return TypeHistoryReply }

// PastHold is a hold with its times, counted back from the answer: clocks need not agree.
type PastHold struct {
	Token    uint64         // of the hold
	Life     Life           // of the session, with its public id; zero for a lease
	Mode     locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Began    time.Duration  // so long ago
	Over     time.Duration  // ended so long ago
	Ended    locktypes.How  // 0: it has not ended
	Metadata []byte         `wire:"4096"` // as it was set
}

// Top asks a node for the locks that cost the most waiting lately, by its own knowledge.
type Top struct {
	ID    uint64       // of the request
	Trace TraceContext // of the caller
	Most  uint64       // how many to tell
}

// Type returns [TypeTop].
func (*Top) Type() Type { return TypeTop }

// TopReply answers Top.
type TopReply struct {
	ID     uint64        // of the request
	Index  uint64        // what the node has applied
	Window time.Duration // how far back waits are counted
	Locks  []Contention  `wire:"1000"` // the one that cost most first
}

// Type returns [TypeTopReply].
func (*TopReply) Type() Type { return TypeTopReply }

// Contention is what waiting for a lock has cost.
type Contention struct {
	Name     string        `wire:"512"` // of the lock
	Waited   time.Duration // of all requests together, also of those that still wait
	Longest  time.Duration // wait of one of them
	Granted  uint64        // how often the lock was granted
	Queue    uint64        // how many wait now
	Held     uint64        // how many hold it now
	Since    time.Duration // how long the first of them has held it
	Metadata []byte        `wire:"4096"` // his
}

// StatusReply answers Status.
type StatusReply struct {
	ID       uint64        // of the request
	Index    uint64        // what the node has applied
	Clock    time.Duration // cluster time
	Node     uint64        // its id
	Leader   uint64        // id of the leader, 0 if not known
	Term     uint64        // of Raft
	Commit   uint64        // what the node knows to be committed
	Locks    uint64        // how many there are
	Sessions uint64        // how many live
	Agent    string        `wire:"128"` // name and version of the program

	ClusterVersion uint64     `optional:"true"`               // by which the nodes apply entries
	HeldBackBy     []string   `wire:"64,256" optional:"true"` // nodes for which the cluster version is not raised, and why
	Budgets        []Budget   `wire:"32" optional:"true"`     // how full the node is
	Identities     []Identity `wire:"1000" optional:"true"`   // what the client has of what access rules allow it; who may see all locks is told of everybody

	HTTP string `wire:"256" optional:"true"` // HTTP listen address, after "https://" if it requires TLS; or "off"; or empty

	GrantsIn time.Duration `optional:"true"` // time until a restored cluster grants locks; 0: it does now
	Removed  bool          `optional:"true"` // the node was removed from its cluster; its state is outdated
}

// Type returns [TypeStatusReply].
func (*StatusReply) Type() Type { return TypeStatusReply }

// Identity is somebody whom the access rules of a node name.
type Identity struct {
	Name string `wire:"64"` // as in the access rules
	Has  Quota  // now
	May  Quota  // at a time; 0: without limit
}

// Quota is how much somebody has, or may have.
type Quota struct {
	Sessions uint32 // that are open
	Holds    uint32 // of his sessions, and leases; of what he may have, waits are a part
	Waits    uint32 // requests that wait
	Requests uint32 // in a second: commands over all nodes, reads on the node that answers

	Connections uint32 // to the node that answers
}

// Budget is how much a node has of something that it may have only so much of.
type Budget struct {
	Name  string       `wire:"64"` // state, connections, handshakes, buffers, commands, keepalives, or a later one
	Used  uint64       // how much, in bytes or by number
	Limit uint64       // how much it may have
	Users []BudgetUser `wire:"16"` // who takes most, if that is known: sessions, then hosts, then groups of locks; of each the largest first. They overlap
}

// BudgetUser is a session, a host or a group of locks that takes a part of a budget.
type BudgetUser struct {
	Used     uint64 // its part
	Life     Life   // the session, with its public id; zero: it is none
	Metadata []byte `wire:"4096"` // of the session, as it was opened
	Host     string `wire:"256"`  // of connections: the address they come from; else the host that clients have named
	Prefix   string `wire:"512"`  // of locks: what their names begin with
}
