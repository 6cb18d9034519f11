package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// History requests the recent holds of a lock, as recorded by the responding node.
type History struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // lock name
}

// Type returns [TypeHistory].
func (*History) Type() Type { return TypeHistory }

// HistoryReply is the response to History.
type HistoryReply struct {
	ID    uint64 // request ID
	Index uint64 // the node's applied index
	// Window is the period for which the history is complete. Holds that ended earlier may be
	// missing.
	Window time.Duration
	// Holds is the list of ended holds in the order in which they ended, followed by the current
	// holds in token order.
	Holds []HoldRecord `wire:"1000"`
}

// Type returns [TypeHistoryReply].
func (*HistoryReply) Type() Type { return TypeHistoryReply }

// HoldRecord describes a past or current hold. Its times are relative to the response, so clocks do
// not need to be synchronized.
type HoldRecord struct {
	Token      uint64              // fencing token of the hold
	Session    Ref                 // public session ref; zero for a lease
	Mode       locktypes.Mode      // 1: exclusive, 2: shared, 3: slot
	StartedAgo time.Duration       // time since the grant
	EndedAgo   time.Duration       // time since the hold ended
	EndReason  locktypes.EndReason // end reason; 0 for a current hold
	Metadata   []byte              `wire:"4096"` // metadata of the holder
}

// Top requests the locks with the highest recent total wait time, as recorded by the responding
// node.
type Top struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Limit uint64       // maximum number of locks to return
}

// Type returns [TypeTop].
func (*Top) Type() Type { return TypeTop }

// TopReply is the response to Top.
type TopReply struct {
	ID     uint64        // request ID
	Index  uint64        // the node's applied index
	Window time.Duration // period that the statistics cover
	Locks  []Contention  `wire:"1000"` // locks, highest total wait first
}

// Type returns [TypeTopReply].
func (*TopReply) Type() Type { return TypeTopReply }

// Contention holds the wait statistics of one lock.
type Contention struct {
	Name        string        `wire:"512"` // lock name
	TotalWait   time.Duration // total wait time, including current waiters
	LongestWait time.Duration // longest single wait
	GrantCount  uint64        // number of grants
	WaiterCount uint64        // current number of waiters
	HolderCount uint64        // current number of holders
	HeldFor     time.Duration // hold duration of the first holder
	Metadata    []byte        `wire:"4096"` // metadata of the first holder
}
