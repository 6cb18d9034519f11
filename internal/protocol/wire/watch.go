package wire

import (
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// EventKind says what happened to a lock.
type EventKind = locktypes.EventKind

// AllTold is the kind of a Changed that tells of no event.
const AllTold = locktypes.AllTold

// Watch asks to be told what happens to a lock, or to all whose names begin with a prefix. A connection has one watch at most, which ends with
// it. Reply says that it has begun; what happens behind its index follows as Changed.
type Watch struct {
	ID          uint64       // of the request
	Trace       TraceContext // of the caller
	Name        string       `wire:"512"` // of the lock, or the prefix
	Prefix      bool         // true: all locks whose names begin with it; an empty one means all
	State       bool         // true: first tell how these locks are
	Incarnation ID           // to which index and place belong
	Index       uint64       // of the last Changed that the client knows, to go on behind it; 0: from now on
	Place       uint64       // the same
}

// Type returns [TypeWatch].
func (*Watch) Type() Type { return TypeWatch }

// Changed tells what happened to a lock. Index and place order all events, and are the same on every node.
type Changed struct {
	Kind     EventKind      // 0: nothing happened, everything up to index was told; it comes every 3 s, and once all of the state was told
	Index    uint64         // of the log
	Place    uint64         // among the events of this index, from 1. 0: no event, but how the lock is
	Clock    time.Duration  // cluster time at which it happened; of kind 0: now
	Name     string         `wire:"512"` // of the lock. A hold or a wait of several has a message for each
	Life     Life           // of the session, with its public id; zero for a lease
	Owner    uint64         // within the session
	Mode     locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Since    time.Duration  // cluster time at which the hold or the wait began
	Token    uint64         // of the hold
	Seq      uint64         // of a wait: that of its Acquire
	How      locktypes.How  // how the hold ended
	Code     Code           // why a wait failed: timed out, cancelled, already held or session unknown
	Value    []byte         `wire:"65536"` // of the hold, as it is or was last, or of the wait
	Metadata []byte         `wire:"4096"`  // of the hold or the wait, or else of its session
	Slots    uint32         // of kind 7: how many there are
	By       string         `wire:"256"`  // who breaks the hold, or has
	Reason   string         `wire:"1024"` // in the words of that one
	Until    time.Duration  // of kind 6: cluster time at which the hold ends at the latest
	More     uint64         // of how the lock is: so many more hold it or wait for it than are told
}

// Type returns [TypeChanged].
func (*Changed) Type() Type { return TypeChanged }

// Resync tells that what was told before is void, and why. How the locks are follows as Changed with place 0, between events of locks that were
// told already, and then a Changed of kind 0.
type Resync struct {
	Reason ResyncReason // 1: asked for, 2: behind, 3: other incarnation
	Index  uint64       // of the log, as of which this is told
}

// Type returns [TypeResync].
func (*Resync) Type() Type { return TypeResync }

// ResyncReason says why what was told before is void.
type ResyncReason uint8

// The reasons.
const (
	AskedFor         ResyncReason = 1 // Watch has asked for the state
	Behind           ResyncReason = 2 // the node does not know any more what has happened since
	OtherIncarnation ResyncReason = 3 // the cluster was restored since
)

// String returns the reason in words.
func (r ResyncReason) String() string {
	switch r {
	case AskedFor:
		return "asked for"
	case Behind:
		return "too far behind"
	case OtherIncarnation:
		return "the cluster was restored"
	}
	return strconv.Itoa(int(r))
}
