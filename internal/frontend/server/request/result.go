package request

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// LeaderTimeout is how long a request waits for a leader.
const LeaderTimeout = 2 * time.Second

// Retry delays that rejections recommend to the client.
const (
	OverloadRetryAfter = 50 * time.Millisecond
	NoLeaderRetryAfter = 25 * time.Millisecond
	DiskFullRetryAfter = time.Second
)

// Result is the outcome of an applied command, or the failure of a request.
type Result struct {
	Index   uint64
	Clock   time.Duration
	Outcome wire.Outcome  // codes of 100 and above are failures
	Load    overload.Load // the leader's measurement of the commit

	NoEffect   bool // the request failed and is guaranteed to have no effect
	RetryAfter time.Duration
	Text       string
}

// Reject returns the result of a request that failed and is guaranteed to have no effect.
func Reject(code wire.Code, retryAfter time.Duration, text string) *Result {
	return &Result{Outcome: wire.Outcome{Code: code}, NoEffect: true, RetryAfter: retryAfter, Text: text}
}

// Overloaded returns the rejection of a request that exceeds a limit, and can be retried soon.
func Overloaded(text string) *Result { return Reject(wire.Overloaded, OverloadRetryAfter, text) }

// ShuttingDown returns the rejection of a request on a node that is shutting down.
func ShuttingDown() *Result { return Reject(wire.ShuttingDown, 0, "the node is shutting down") }

// UnconfirmedRead returns the rejection of a read that has waited for LeaderTimeout.
func UnconfirmedRead() *Result {
	return Reject(wire.NoLeader, NoLeaderRetryAfter, "read not confirmed by a leader within "+LeaderTimeout.String())
}

// UnknownOutcome returns the result of a command that may or may not take effect.
func UnknownOutcome(text string) *Result {
	return &Result{Outcome: wire.Outcome{Code: wire.Interrupted}, RetryAfter: NoLeaderRetryAfter, Text: text}
}

// Failure returns the response to the failed request with the given ID.
func (res *Result) Failure(id uint64) *wire.Failure {
	return &wire.Failure{
		ID:         id,
		Code:       res.Outcome.Code,
		NoEffect:   res.NoEffect,
		RetryAfter: res.RetryAfter,
		Text:       wire.TruncateText(res.Text),
	}
}

// ToWireOutcome converts a lock table reply. Both packages use the same numeric codes.
func ToWireOutcome(r locktable.Reply) wire.Outcome {
	return wire.Outcome{
		Code: wire.Code(r.Code), Token: r.Token, Floor: r.Floor, Deadline: r.Deadline,
		WaitersAhead: uint64(max(r.Ahead, 0)), WaitersBehind: uint64(max(r.Behind, 0)),
		PreviousHold: r.Previous, PreviousResult: r.PreviousResult, Slot: r.Slot,
		Item: r.Item, PoolCount: r.PoolCount,
	}
}

// NamesHolder reports whether an outcome with the code names a conflicting holder. That needs no
// access check, because the permission to hold a lock includes the permission to see it.
func NamesHolder(code locktable.Code) bool {
	return code == locktable.Held || code == locktable.TimedOut || code == locktable.Skipped ||
		code == locktable.RunBlocked || code == locktable.RunUnfinished
}

// ConflictingHolder returns the identity of the oldest holder of a lock, or "" if there is none or
// a request in the given mode could share the lock with it.
func ConflictingHolder(t *locktable.Table, name string, mode locktable.Mode) string {
	lock, _ := t.LockHolders(name, 1)
	if len(lock.Holders) == 0 || lock.Pool.Name != "" {
		return ""
	}
	holder := lock.Holders[0]
	if mode == locktable.Shared && holder.Mode == locktable.Shared {
		return ""
	}
	metadata, err := wire.DecodeMetadata(holder.Metadata)
	if err != nil {
		return ""
	}
	return metadata.Identity
}
