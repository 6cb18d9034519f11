package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// History requests past and current holds, as recorded by the responding node.
type History struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // lock name

	// Query is true to search the durable history with the following fields. If it is false, the
	// response contains only the most recent holds of the lock.
	Query bool `optional:"true"`
	// Prefix is true to select all locks that start with the name and that the caller may see.
	Prefix bool `optional:"true"`
	// SinceAgo is the start of the period to search, as a time before the request. 0 means no
	// limit.
	SinceAgo time.Duration `optional:"true"`
	// UntilAgo is the end of the period to search, as a time before the request.
	UntilAgo time.Duration `optional:"true"`
	// EndReasons selects only holds that ended for one of these reasons, if it is not empty. Reason
	// 4 (broken) also selects holds that ended for another reason while a break was pending.
	EndReasons []uint16 `wire:"16" optional:"true"`
	// Limit is the maximum number of entries in each list of the response. 0 means 1000.
	Limit uint64 `optional:"true"`
	// Outcomes selects only holds with one of these outcomes, if it is not empty.
	Outcomes []uint16 `wire:"16" optional:"true"`
	// Latest is true to select, of the matching holds that have ended, only the last of each lock.
	Latest bool `optional:"true"`
	// Search is a text that the lock name must contain, ignoring case. It applies only to a query by
	// prefix. An empty string matches all names.
	Search string `wire:"512" optional:"true"`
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
	// holds in token order. In the response to a query, the order is unspecified.
	Holds []HoldRecord `wire:"1000"`

	// Filtered is true if the node executed the query. A node without a durable history ignores
	// the query's fields.
	Filtered bool   `optional:"true"`
	Node     uint64 `optional:"true"` // ID of the responding node
	// Coverage is the list of periods that the node recorded without a gap, oldest first. It is
	// not restricted to the period of the query.
	Coverage []Period `wire:"1000" optional:"true"`
	// Truncated is true if matching entries were omitted because of a limit.
	Truncated bool `optional:"true"`
	// CutoffAgo is set if the response is truncated. Only entries whose last event is at least this
	// old were omitted.
	CutoffAgo time.Duration `optional:"true"`
	// Summaries counts the holds that were not recorded individually.
	Summaries []HistorySummary `wire:"1000" optional:"true"`
	// FailedWaits is the list of requests that left the queue without a grant.
	FailedWaits []FailedWait `wire:"1000" optional:"true"`
	// WaitSummaries counts the failed waits that were not recorded individually.
	WaitSummaries []HistorySummary `wire:"1000" optional:"true"`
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

	Name    string        `wire:"512" optional:"true"` // lock name
	Account string        `wire:"64" optional:"true"`  // authenticated identity of the holder
	Waited  time.Duration `optional:"true"`            // time in the queue before the grant
	// StartEstimated is true if the node did not observe the grant, which may have been earlier.
	StartEstimated bool `optional:"true"`
	// Breaks contains the first and the last request to break the hold, in that order. It has one
	// entry if the node knows of only one request.
	Breaks []BreakRecord `wire:"2" optional:"true"`

	// WaitKnown is true if the node observed the grant, so that a waited of 0 means no wait.
	WaitKnown bool                 `optional:"true"`
	Result    locktypes.WorkResult `optional:"true"` // the holder's report on its work
	// Liveness is 2 (unresponsive) or 3 (disconnected) if the holder's session expired in that
	// state, and otherwise 0.
	Liveness locktypes.LivenessState `optional:"true"`
	// Retained is true if the holder stopped, and the hold then remained for its minimum hold time
	// or because of a delayed release.
	Retained bool `optional:"true"`
	// Worked is the time from the grant until the hold was retained, or 0 if it was not retained or
	// that time is unknown.
	Worked time.Duration `optional:"true"`
	// FreeIn is the time until a current hold that is retained ends, and otherwise 0.
	FreeIn time.Duration `optional:"true"`
}

// BreakRecord describes an operator's request to break a hold.
type BreakRecord struct {
	Operator string        `wire:"256"`  // self-reported name of the operator
	Account  string        `wire:"64"`   // authenticated identity of the operator
	Reason   string        `wire:"1024"` // reason for the break
	Ago      time.Duration // time since the request
}

// Period is a range of time, relative to the response.
type Period struct {
	FromAgo time.Duration // time since the start
	ToAgo   time.Duration // time since the end; 0 if the period continues
}

// HistorySummary counts the short, released holds or the failed waits of a lock in one minute.
type HistorySummary struct {
	Name    string        `wire:"512"` // lock name
	Minute  uint64        // minute of cluster time, which is the same on all nodes
	Period  Period        // from the first start to the last end
	Count   uint64        // number of holds or waits
	Total   time.Duration // total duration
	Longest time.Duration // longest duration

	// WaitKnown is true if the following fields include the queue time of every hold.
	WaitKnown   bool          `optional:"true"`
	Waited      time.Duration `optional:"true"` // total time in the queue before the grants
	LongestWait time.Duration `optional:"true"` // longest time in the queue before a grant
}

// FailedWait describes a request that left the queue without a grant.
type FailedWait struct {
	Name     string         `wire:"512"` // lock name
	Session  Ref            // public session ref
	Seq      uint64         // sequence number of the request
	Mode     locktypes.Mode // 1: exclusive, 2: shared, 3: slot
	Period   Period         // time in the queue
	Code     Code           // timed out, canceled, skipped, already held or session unknown
	Metadata []byte         `wire:"4096"` // metadata of the waiter
	Account  string         `wire:"64"`   // authenticated identity of the waiter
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
