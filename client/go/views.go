package client

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Mode is how a lock is held or asked for. Its String is a word.
type Mode = locktypes.Mode

// The modes.
const (
	ModeExclusive = locktypes.Exclusive
	ModeShared    = locktypes.Shared
	ModeSlot      = locktypes.Slot
)

// How tells how a hold ended. Its String says so in words.
type How = locktypes.How

// How a hold ended.
const (
	HowUnknown   = locktypes.NotEnded  // no hold before this one is known
	HowReleased  = locktypes.Released  // by its holder
	HowClosed    = locktypes.Closed    // its session was closed
	HowExpired   = locktypes.Expired   // its session's or its lease's time ran out
	HowBroken    = locktypes.Broken    // by an operator
	HowHandedOn  = locktypes.HandedOn  // a lease taken over
	HowForgotten = locktypes.Forgotten // the cluster was restored from a snapshot, and forgot its sessions
)

// Validity is what a token is worth. Its String is a word.
type Validity = locktypes.Validity

// What a token is worth.
const (
	TokenValid = locktypes.Valid // a living holder has it
	TokenStale = locktypes.Stale // others hold the lock
	TokenFree  = locktypes.Free  // nobody holds the lock
)

// NamedToken is a token and the name it was granted for.
type NamedToken struct {
	Name  string
	Token uint64
}

// Check is what the cluster says of a token.
type Check struct {
	Validity Validity
	Newest   uint64 // newest token of the name, 0 if it has none
	Floor    uint64 // lowest token held at the last grant
}

// Person says who holds a lock, waits for it, or has a session, in its own words.
type Person struct {
	Identity string
	Host     string
	PID      int
}

// Holder is a hold, as the cluster knows it.
type Holder struct {
	Person
	Token    uint64
	Session  SessionID // zero for a lease
	Owner    uint64    // within the session
	Mode     Mode
	Since    time.Duration // how long it has held
	Levels   int           // how often it was entered
	Names    []string      // all that this hold holds
	Lease    LeaseID       // zero: it lives with the session
	Left     time.Duration // until the lease or the lock-delay ends; 0: neither
	Ended    How           // not HowUnknown: it has ended, only its lock-delay keeps the lock taken
	Value    []byte
	Metadata []byte       // as it was sent
	Slots    []int        // numbers of its slots, from 0
	Broken   *BrokenError // nil: nobody breaks the hold
}

// Waiter is a wait, as the cluster knows it.
type Waiter struct {
	Person
	Session  SessionID
	Owner    uint64
	Mode     Mode
	Since    time.Duration // how long it has waited
	Left     time.Duration // until it gives up; 0: it waits forever
	Names    []string      // all that it waits for
	Value    []byte
	Metadata []byte
	Priority int
	Count    int // of the slots that it wants; 0: the node runs a release that does not tell

	SessionIndex uint64 // where its session was opened, in the log
	Seq          uint64 // of its request within the session
}

// LockInfo is a lock, as the cluster knows it.
type LockInfo struct {
	Name    string
	Slots   int  // 0: a read-write lock
	Fixed   bool // their number was changed by SetSlots
	Held    int  // how many holds keep others out
	Waiting int
	Floor   uint64 // lowest token held at the last grant
	Newest  uint64 // newest token
	Last    Previous
	Holders []Holder      // the first of them, by token
	Waiters []Waiter      // the first of them, in their order
	Index   uint64        // of the log, as of which this is told
	Age     time.Duration // of a stale read: it may be this old
}

// Summary is a lock in a list.
type Summary struct {
	Name    string
	Slots   int // 0: a read-write lock
	Held    int
	Waiting int
	Newest  uint64 // newest token

	Holder  Person        // the first one that HeldBy, HeldOn and HeldFor fit, if any of them was given
	HeldFor time.Duration // by him
}

// SessionInfo is a session, as the cluster knows it.
type SessionInfo struct {
	Person
	ID       SessionID
	Index    uint64 // of the log, where it was opened
	TTL      time.Duration
	Grace    time.Duration
	Metadata []byte
}

// Node is a node of the cluster.
type Node struct {
	ID      uint64
	Name    string
	Address string // of its client port
	Voter   bool
	Leader  bool
}

// Status is what a node says of itself.
type Status struct {
	Node     uint64
	Name     string // "" if the node does not list itself
	Agent    string // its program and version
	Leader   uint64 // 0: it knows none
	Term     uint64
	Commit   uint64
	Applied  uint64
	Locks    uint64
	Sessions uint64
	Clock    time.Duration // cluster time

	// ClusterVersion says how the nodes apply entries; 0 if the node runs a release that does not tell. It is raised once all members can
	// apply the next one. HeldBackBy names those that cannot, each with the reason; "" if there are none.
	ClusterVersion uint64
	HeldBackBy     string

	Usage *Usage // how full the node is; nil if it runs a release that does not tell

	// Cluster and Incarnation identify the node's cluster, in hexadecimal. A restore or recovery
	// changes the incarnation. Each is empty until the node has received it.
	Cluster     string
	Incarnation string

	// HTTP is the listen address of the node's HTTP port, or "off". Its host can be a loopback or
	// wildcard address, and it starts with "https://" if the port requires TLS. It is empty if the
	// node's release does not report it.
	HTTP string

	// GrantsIn is the time until a restored or recovered cluster grants locks. It is zero if the
	// cluster grants them now, or if the node's release does not report it.
	GrantsIn time.Duration

	// Removed is true if the node was removed from its cluster. Its other fields are outdated then.
	Removed bool
}

// person reads the usual form of metadata. Another form, which is allowed, says nothing here.
func person(metadata []byte) Person {
	m, err := wire.DecodeMetadata(metadata)
	if err != nil {
		return Person{}
	}
	return Person{Identity: m.Identity, Host: m.Host, PID: int(m.PID)}
}

func lockInfo(r *wire.LockReply) LockInfo {
	l := &r.Lock
	info := LockInfo{
		Name: l.Name, Slots: int(l.Limit), Fixed: l.Fixed, Held: int(l.Held), Waiting: int(l.Queue), Floor: l.Floor, Newest: l.Newest,
		Last: Previous(l.Last), Index: r.Index, Age: r.Age,
	}
	for _, h := range l.Holders {
		holder := Holder{
			Person: person(h.Metadata), Token: h.Token, Session: SessionID(h.Life.Public()), Owner: h.Owner, Mode: h.Mode,
			Since: max(r.Clock-h.Since, 0), Levels: int(h.Levels), Names: h.Names, Lease: LeaseID(h.Lease), Ended: h.Ended,
			Value: h.Value, Metadata: h.Metadata,
		}
		if h.Until != 0 {
			holder.Left = max(h.Until-r.Clock, 0)
		}
		for _, n := range h.Slots {
			holder.Slots = append(holder.Slots, int(n)-1)
		}
		if h.Ends != 0 {
			holder.Broken = &BrokenError{By: h.BrokenBy, Reason: h.Reason, Until: time.Now().Add(max(h.Ends-r.Clock, 0))}
		}
		info.Holders = append(info.Holders, holder)
	}
	for _, w := range l.Waiters {
		waiter := Waiter{
			Person: person(w.Metadata), Session: SessionID(w.Life.Public()), Owner: w.Owner, Mode: w.Mode, Since: max(r.Clock-w.Since, 0),
			Names: w.Names, Value: w.Value, Metadata: w.Metadata, Priority: int(w.Priority), Count: int(w.Count), SessionIndex: w.Life.Index, Seq: w.Seq,
		}
		if w.Until != wire.Forever {
			waiter.Left = max(w.Until-r.Clock, 0)
		}
		info.Waiters = append(info.Waiters, waiter)
	}
	return info
}

func sessionInfo(s *wire.Session) SessionInfo {
	return SessionInfo{
		Person: person(s.Metadata), ID: SessionID(s.Life.Public()), Index: s.Life.Index, TTL: s.TTL, Grace: s.Grace, Metadata: s.Metadata,
	}
}
