package wire

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Outcome is the result of applying a command. A retry of the command returns the same outcome,
// except for the two waiter counts.
type Outcome struct {
	Code  Code   // outcome code, below 100
	Token uint64 // fencing token of the hold
	// Floor is the lowest token among the lock's holders as of the last grant. For several locks,
	// it is the highest of their floors. A protected resource rejects lower tokens.
	Floor uint64
	// Deadline is the cluster time at which the lease expires. If the code is Queued, it is the end
	// of the embargo, or 0 without one.
	Deadline time.Duration
	// WaitersAhead is the number of waiters ahead of a queued request. For several locks, it refers
	// to the longest queue. If the code is Held, it is the number of waiters for the first lock.
	WaitersAhead uint64
	// WaitersBehind is the number of waiters that remain after a grant, in all queues of the
	// granted locks.
	WaitersBehind uint64
	// PreviousHold is the end reason and token of the hold before this grant. For several locks, it
	// describes the hold with the most severe end reason.
	PreviousHold locktypes.HoldEnd
	// Slot is the granted slot number, counted from 1, or the lowest if there are several. It is 0
	// if the hold has no slots or the cluster does not number slots yet.
	Slot uint32 `optional:"true"`
	// Cycle is the wait cycle of a deadlock, limited to its first steps.
	Cycle []DeadlockStep `wire:"64" optional:"true"`
	// Holder is the identity of a conflicting holder if the code is Held, TimedOut, Skipped,
	// RunBlocked or RunUnfinished. It is advisory, and empty if the node found none.
	Holder string `wire:"1024" optional:"true"`
	// PreviousResult is the result of the work under the hold before this grant. For several locks,
	// it is the result with the most severe outcome.
	PreviousResult locktypes.WorkResult `optional:"true"`
	// BlockedBy is the list of traced holds for which the request waited, or the longest of them.
	// It is set only in WaitOver, and only if the request's metadata has a sampled trace context.
	BlockedBy []Blocker `wire:"128" optional:"true"`
	// Item is the item that a pool has granted. The name of its lock is that of the pool, a slash
	// and the item. In the response to a retry, it is empty if the hold has already ended.
	Item string `wire:"512" optional:"true"`
	// PoolCount is the count of the pool at the time of that grant, or 0 if its items are listed.
	PoolCount uint32 `optional:"true"`
}

// MaxBlockers is the maximum length of Outcome.BlockedBy.
const MaxBlockers = 128

// Blocker describes a hold for which a request waited.
type Blocker struct {
	Token uint64 // fencing token of the hold
	// Trace is the trace context of the hold's span if its release reported one, and otherwise that
	// of the request for the hold.
	Trace   TraceContext
	Blocked time.Duration // part of the wait during which the hold existed
}

// DeadlockStep is one waiter in a deadlock cycle. The owner in the next step either holds the
// awaited lock or is ahead in its queue. The owner in the last step waits for the owner in the
// first.
type DeadlockStep struct {
	Session  Ref    // public session ref
	Owner    uint64 // owner within the session
	Name     string `wire:"512"`  // name of the awaited lock
	Metadata []byte `wire:"4096"` // metadata of the waiter
}

// Reply is the response to a command or a Watch.
type Reply struct {
	ID uint64 // request ID
	// Index is the log index at which the command was applied. A retry returns the original index.
	// For Open, this index and the session ID form the session ref.
	Index   uint64
	Clock   time.Duration // cluster time
	Outcome Outcome       // result of the command
}

// Type returns [TypeReply].
func (*Reply) Type() Type { return TypeReply }

// Failure is the response to a request that failed without an outcome from the log.
type Failure struct {
	ID   uint64 // request ID
	Code Code   // failure code (100 or higher), or 15 (invalid)
	// NoEffect is true if the request is guaranteed to have no effect. If it is false, the outcome
	// is unknown and the client must retry with the same seq.
	NoEffect   bool
	RetryAfter time.Duration // minimum delay before a retry
	Text       string        `wire:"1024"` // human-readable cause and remedy
}

// Type returns [TypeFailure].
func (*Failure) Type() Type { return TypeFailure }

// TruncateText shortens text to fit the Text field of a [Failure] or [Goodbye], and makes it valid
// UTF-8.
func TruncateText(text string) string {
	const maxLen = 512
	if len(text) <= maxLen {
		return strings.ToValidUTF8(text, "?")
	}
	return strings.ToValidUTF8(text[:maxLen], "")
}
