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

// Header starts every command: the cluster time the leader stamped on it when it proposed it. Clients and followers leave
// it zero; the leader sets it in the bytes with [SetStamp].
type Header struct {
	Stamp time.Duration
	For   *Account // on whose behalf a client's command comes; nil: nobody is told
}

func (h *Header) header() *Header { return h }

// Request starts every command of a session. It makes the command exactly-once.
type Request struct {
	Session session.Life // the life the request belongs to
	Seq     uint64       // number of this request within the life, from 1
	Acked   uint64       // every seq at or below it has been answered to the client
	Seen    []uint64     // waits whose outcome the client knows, so that their records can go; at most SeenMax
}

// Mode is how a lock is asked for.
type Mode = locktypes.Mode

// The modes.
const (
	Exclusive = locktypes.Exclusive
	Shared    = locktypes.Shared
	Slot      = locktypes.Slot
)

// Forever as Acquire.Wait waits without limit.
const Forever = locktypes.Forever

// Open opens a session. Opening an id that lives answers with the index of its life and renews nothing.
type Open struct {
	Header
	ID       session.ID
	TTL      time.Duration // session.TTLMin to session.TTLMax
	Grace    time.Duration // release on disconnect after this time: 0 = off, else session.TTLMin to TTL
	Metadata []byte        // at most session.MetadataMax
}

// Close ends a session at its client's wish. It needs no seq: closing a dead life answers SessionUnknown.
type Close struct {
	Header
	Session session.Life
}

// Expire ends sessions whose time ran out. The leader's Keeper decides it; it is ignored if Term is not the term of its
// entry. Lives that are unknown are skipped.
type Expire struct {
	Header
	Term    uint64
	Lives   []session.Life // at most ExpireMax
	Waiters bool           // close those that wait and hold nothing, and end no others; from cluster version 2 on
}

// Tick moves the cluster clock and goes on with what is left over: due deadlines, records of dead sessions, grants. It is
// ignored if Term is not the term of its entry.
type Tick struct {
	Header
	Term uint64
}

// Incarnate begins an incarnation of the cluster: at its birth, after a restore, after a recovery. Every session there is
// ends, leases stay, tokens start from Seed, and nothing is granted for Wait, or for the longest TTL among the sessions and at
// least a minute if Wait is negative. The first incarnation of an empty table waits for nothing. A repeat of the incarnation
// there is changes nothing. It is never in a log: the node that creates a cluster applies it, and the others get the state.
type Incarnate struct {
	Header
	Incarnation [16]byte // not zero
	Seed        uint64   // from TokenSeed, at most SeedMax
	Wait        time.Duration
	Exact       bool // else tokens start 2^42 above the old counter, if that is higher than Seed
	// ResetEmbargo discards the remaining wait of an earlier incarnation. Otherwise the longer of
	// the two waits applies.
	ResetEmbargo bool
}

// Acquire asks for one lock or for several at once, all or nothing.
type Acquire struct {
	Header
	Request
	Names     []string // 1 to NamesMax distinct names
	Mode      Mode
	Limit     uint32        // of a Slot lock, 1 to SlotsMax; else 0
	Wait      time.Duration // 0 = try, Forever, or the limit of the wait (at most WaitMax)
	Owner     uint64        // who inside the session asks; owners contend like strangers
	Reentrant bool          // if the owner holds the one name in this mode already, count up instead of refusing
	Delay     time.Duration // lock-delay, 0 to DelayMax
	LeaseID   session.ID    // drawn by the client, if the hold is to be a lease
	LeaseTTL  time.Duration // 0 = the hold lives with the session; else a lease, LeaseMin to LeaseMax
	Value     []byte        // at most ValueMax
	Metadata  []byte        // at most session.MetadataMax

	// The following needs cluster version 3.
	Priority uint8  // who has a higher one stands before all with a lower one; at most PriorityMax
	Count    uint32 // of a Slot lock: so many slots at once, at most Limit; 0 is 1
	Parent   uint64 // token of the hold under which this is asked for, by whichever session: it is not released before this one is over. 0: none

	// MinHold is how long the names stay taken after the grant, even if the hold is released or its
	// session ends sooner. Zero means no minimum. It requires cluster version 5 and a session hold.
	MinHold time.Duration
}

// Release ends the hold with this token, or one level of a re-entered one. Name is any of its names.
type Release struct {
	Header
	Request
	Name  string
	Token uint64
}

// Cancel ends the request Target of the same session, whatever became of it: a wait leaves its queues, a hold that Target made
// is released, and a Target never seen will not run. The reply is Target's outcome: Granted means it was granted and its hold is
// ended now. Name is a name that Target asked for.
type Cancel struct {
	Header
	Request
	Target uint64
	Name   string
}

// SetValue replaces the value of a hold: an election's leader proclaims with it. A lease is named by its id also.
type SetValue struct {
	Header
	Request
	Name    string
	Token   uint64
	LeaseID session.ID
	Value   []byte
}

// RenewLease moves the deadline of a lease to now + TTL, never back. It needs no session and may be repeated.
type RenewLease struct {
	Header
	Name  string
	ID    session.ID
	Token uint64
	TTL   time.Duration
}

// ReleaseLease ends a lease. It needs no session and may be repeated: the second answer is Gone.
type ReleaseLease struct {
	Header
	Name  string
	ID    session.ID
	Token uint64
}

// TakeLease hands a lease on to whoever draws NewID: a grant with a new token. It needs no session and may be repeated.
type TakeLease struct {
	Header
	Name     string
	ID       session.ID
	Token    uint64
	NewID    session.ID
	TTL      time.Duration
	Metadata []byte
}
